import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { hasCode } from '../harness/processes.ts'

/** Where a participant runs: on a host of its own, with an empty directory. */
export interface ParticipantOptions {
  /** Participants are numbered from 0. */
  readonly number: number
  readonly address: string
  /** The addresses of all participants, by number. */
  readonly addresses: readonly string[]
  /** The ports on which Lampfield listens, by number. */
  readonly ports: readonly number[]
  /** The address of the central server, if the product has one. */
  readonly server: string
  readonly directory: string
  /** The files of a TLS certificate for `server`, which the workers trust. */
  readonly tls: { readonly certificate: string; readonly key: string }
  /** The path of the built library. */
  readonly lampfield: string
  /** The path of the built `lampfield` command. */
  readonly executable: string
  readonly group?: NodeGroup
  /** Whether Lampfield finds its peers by mDNS. Otherwise it gets their addresses. */
  readonly mdns?: boolean
}

/** Several nodes of Lampfield in one process, which act as one participant. */
export interface NodeGroup {
  readonly nodes: number
  readonly heartbeatMs: number
}

/**
 * Reports that this participant shows a value. `Node/1` has a value while participant 1 is
 * present.
 */
export type ValueListener = (key: string, value: string | undefined) => void

/**
 * Publishes a value. No writer waits for an acknowledgement: a change is complete when all
 * participants show it.
 */
export type Publish = (key: string, value: string) => void

/** A product whose participants share device states. */
export interface Product {
  readonly encryption: string
  /** Where the state is that a new participant gets. */
  readonly storedBy: string
  /** The files that it needs, each with its Debian package. */
  readonly files?: Readonly<Record<string, string>>
  /** The packages of `bench/package.json` that it needs. */
  readonly packages?: readonly string[]
  /** Whether it accepts many changes at once. */
  readonly supportsBursts: boolean
  /** Whether it reports a silent host within a minute. Only one variant of a product sets it. */
  readonly reportsFailure: boolean
  /** Starts the server that all participants share. */
  serve?(options: ParticipantOptions): Promise<void>
  join(options: ParticipantOptions, onValue: ValueListener): Promise<Publish>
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

/** Starts a daemon that is killed with the worker, and waits until it listens on a TCP port. */
export async function runDaemon(
  { address, directory }: ParticipantOptions,
  port: number,
  executable: string,
  args: readonly string[],
): Promise<void> {
  const child = spawn(executable, args, { cwd: directory, stdio: 'ignore' })
  await once(child, 'spawn')

  while (!(await isListening(address, port))) {
    const status = child.exitCode ?? child.signalCode
    if (status !== null) throw new Error(`${executable} exited with ${status}`)
    await sleep(20)
  }
}

async function isListening(address: string, port: number): Promise<boolean> {
  const socket = connect(port, address)
  try {
    await once(socket, 'connect')
    return true
  } catch (error) {
    if (hasCode(error, 'ECONNREFUSED')) return false
    throw error
  } finally {
    socket.destroy()
  }
}

/** The other participant may not listen yet. The error of the last attempt is thrown. */
export async function retry<Result>(dial: () => Promise<Result>, attempts = 60): Promise<Result> {
  try {
    return await dial()
  } catch (error) {
    if (attempts === 1) throw error
    await sleep(500)
    return retry(dial, attempts - 1)
  }
}
