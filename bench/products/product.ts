/** The interface that adapts a product to the benchmarks, and helpers for implementing it. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { hasCode } from '../harness/processes.ts'

/**
 * The environment of a participant, which is one instance of the product being benchmarked, on its
 * own host.
 */
export interface ParticipantOptions {
  /** Index of this participant, starting at 0. */
  readonly number: number
  readonly address: string
  /** The addresses of all participants, indexed by participant number. */
  readonly addresses: readonly string[]
  /** A second address of each participant, for the Lampfield daemon and corosync. */
  readonly backupAddresses?: readonly string[]
  /** The port on which each Lampfield participant listens, indexed by participant number. */
  readonly ports: readonly number[]
  /** The address of the central server, if the product has one. */
  readonly server: string
  readonly directory: string
  /**
   * Paths of the TLS certificate and private key for `server`. All workers trust this certificate.
   */
  readonly tls: { readonly certificate: string; readonly key: string }
  /** Path of the main module of the Lampfield library. */
  readonly lampfield: string
  /** The path of the built `lampfield` command. */
  readonly executable: string
  /** The variables with which systemd would start that command. */
  readonly daemonEnvironment: Readonly<Record<string, string>>
  /**
   * Whether Lampfield discovers its peers by mDNS instead of being given their addresses. By
   * default the library is given the addresses, and the daemon has both.
   */
  readonly mdns?: boolean
}

/**
 * Called by a product adapter when its participant sees a new value for a key, or undefined when
 * the key is dropped. Keys such as `Node/1` signal presence: they have a value while that
 * participant is in the cluster.
 */
export type ValueListener = (key: string, value: string | undefined) => void

/**
 * Publishes a value without waiting for an acknowledgement. The benchmark considers a change
 * complete when all participants have seen it.
 */
export type Publish = (key: string, value: string) => void

/**
 * An adapter that lets the benchmarks replicate device states through Lampfield or a competing
 * product.
 */
export interface Product {
  readonly encryption: string
  /**
   * Where the product stores the state that a new participant receives, such as "every node", "one
   * server" or "none".
   */
  readonly storedBy: string
  /** Maps each file that the product needs to the Debian package that provides it. */
  readonly files?: Readonly<Record<string, string>>
  /** The npm packages from `bench/package.json` that the product needs. */
  readonly packages?: readonly string[]
  /** Whether the product can be measured with bursts of many changes at once. */
  readonly supportsBursts: boolean
  /**
   * Whether the `alternatives` suite should measure how fast this product detects an unresponsive host.
   * Set it if that takes under a minute, but not on a variant of a product that is already
   * measured.
   */
  readonly reportsFailure: boolean
  /** How often a participant renews its presence, if that is rarer than every few seconds. */
  readonly presenceIntervalMs?: number
  /** How long a change can hold up the next one, if the product throttles its messages. */
  readonly throttleMs?: number
  /** Returns the name and installed version of a competing product, such as "Serf 0.9.4". */
  describeVersion?(): string
  /**
   * Starts the central server to which all participants connect. Omitted for peer-to-peer products.
   */
  serve?(options: ParticipantOptions): Promise<void>
  join(options: ParticipantOptions, onValue: ValueListener): Promise<Publish>
}

/**
 * Returns the shell commands that would install a product's missing dependencies. The list is empty
 * if nothing is missing.
 */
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

/** Returns the installed version of a package from `bench/package.json`. */
export function packageVersionOf(name: string): string {
  const manifest = readFileSync(`bench/node_modules/${name}/package.json`, 'utf8')
  return (JSON.parse(manifest) as { version: string }).version
}

/** Returns the version that a program prints for `-v`. */
export function programVersionOf(executable: string): string {
  const output = execFileSync(executable, ['-v'], { encoding: 'utf8' })
  return /\d+(?:\.\d+)+/.exec(output)?.[0] ?? 'of an unknown version'
}

export type Batch = readonly (readonly [key: string, value: string])[]

/**
 * Collects the changes of one turn of the event loop, and writes them together. If there are
 * several, it first waits `lingerMs` for more. Lampfield batches a burst by itself, so a fair
 * comparison does the same for the other products.
 */
export function batchChanges(
  write: (batch: Batch) => void,
  { lingerMs = 0 }: { readonly lingerMs?: number } = {},
): Publish {
  const pending: [key: string, value: string][] = []
  const flush = (): void => write(pending.splice(0))

  function flushOrLinger(): void {
    if (lingerMs > 0 && pending.length > 1) setTimeout(flush, lingerMs)
    else flush()
  }

  return (key, value) => {
    if (pending.length === 0) queueMicrotask(flushOrLinger)
    pending.push([key, value])
  }
}

/**
 * Starts a product's daemon, and waits until it accepts connections on a TCP port. The daemon is
 * killed along with the worker.
 */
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

/**
 * Retries a dial every 500 ms, because the other participant may not be listening yet. Throws the
 * last error if all attempts fail.
 */
export async function retry<Result>(dial: () => Promise<Result>, attempts = 60): Promise<Result> {
  try {
    return await dial()
  } catch (error) {
    if (attempts === 1) throw error
    await sleep(500)
    return retry(dial, attempts - 1)
  }
}
