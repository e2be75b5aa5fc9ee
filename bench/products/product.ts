import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'

/** Where a participant runs: on a host of its own, with an empty directory. */
export interface Place {
  /** From 0. */
  readonly number: number
  readonly address: string
  /** Of all participants, by number. */
  readonly addresses: readonly string[]
  /** On which Lampfield listens, by number. */
  readonly ports: readonly number[]
  /** Of the host that runs the server, if the product has one. */
  readonly server: string
  readonly directory: string
  /** The files of a TLS certificate for `server`, which the workers trust. */
  readonly tls: { readonly certificate: string; readonly key: string }
  /** The built entry file of Lampfield. */
  readonly lampfield: string
  readonly group?: Group
}

/** Several nodes of Lampfield in one process, which act as one participant. */
export interface Group {
  readonly nodes: number
  readonly heartbeatMs: number
}

/**
 * Tells the worker that this participant shows a value. `Node/1` has a value while participant 1 is
 * present.
 */
export type Seen = (key: string, value: string | undefined) => void

/**
 * Publishes a value. No writer waits for an acknowledgement: a change counts when all participants
 * have seen it.
 */
export type Publish = (key: string, value: string) => void

/** A product whose participants share device states. */
export interface Product {
  readonly encryption: string
  /** Who has the state that a new participant gets. All of them keep it in memory only. */
  readonly keeper: string
  /** The files that it needs, each with its Debian package. */
  readonly files?: Readonly<Record<string, string>>
  /** The packages of `bench/package.json` that it needs. */
  readonly packages?: readonly string[]
  /** Whether it makes messages of many changes at once by itself. */
  readonly takesBursts: boolean
  /**
   * Whether it tells the others within a minute that the host of a participant is silent, unless
   * another row shows this.
   */
  readonly reportsDeath: boolean
  /** Starts the server that all participants share. */
  serve?(place: Place): Promise<void>
  join(place: Place, seen: Seen): Promise<Publish>
}

/** The commands that install what a product lacks on this machine. */
export function installCommandsOf({ files = {}, packages = [] }: Product): string[] {
  const debianPackages = Object.entries(files).flatMap(([file, debianPackage]) =>
    existsSync(file) ? [] : debianPackage,
  )
  const hasPackages = packages.every((name) => existsSync(`bench/node_modules/${name}`))

  return [
    ...(debianPackages.length === 0 ? [] : [`apt install ${debianPackages.join(' ')}`]),
    ...(hasPackages ? [] : ['npm ci --prefix bench']),
  ]
}

/**
 * Starts a program that ends with the worker, and waits until it listens on a TCP port of the host.
 */
export async function runDaemon(
  { address, directory }: Place,
  port: number,
  program: string,
  args: readonly string[],
): Promise<void> {
  const child = spawn(program, args, { cwd: directory, stdio: ['ignore', 'ignore', 'ignore'] })
  let end: string | undefined
  child
    .on('error', ({ message }) => (end = message))
    .on('exit', (code) => (end = `it ended with ${code}`))
  const isListening = (): Promise<boolean> =>
    new Promise((resolve) => {
      const socket = connect(port, address, () => resolve(true)).on('error', () => resolve(false))
      socket.on('connect', () => socket.destroy())
    })
  while (!(await isListening())) {
    if (end !== undefined) throw new Error(`${program}: ${end}`)
    await sleep(20)
  }
}
