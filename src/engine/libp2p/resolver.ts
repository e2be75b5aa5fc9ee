/**
 * Resolves host names with the system resolver, so that `/etc/hosts`, search domains and
 * `nsswitch.conf` apply.
 *
 * Lookups run `getent` in a child process where possible, because `dns.lookup` cannot be cancelled.
 * While a name server is unresponsive, `dns.lookup` would occupy the application's thread pool and
 * prevent the process from exiting.
 */
import { execFile } from 'node:child_process'
import { lookup } from 'node:dns/promises'
import { isIP } from 'node:net'
import { setImmediate } from 'node:timers/promises'
import { promisify } from 'node:util'
import { isDialable } from '../network/address.ts'

/** Exit code of `getent` when the name has no address. */
const notFoundExitCode = 2

/**
 * A promise chain that spaces out the `getent` child processes, so that at most one is spawned per
 * turn of the event loop. Each lookup appends a one-turn delay and waits for it.
 */
let spawnQueue = Promise.resolve()

/**
 * Resolves a host name to its IP addresses, and rejects if it has none. The system resolver applies
 * its own timeouts, such as 5 seconds for a dead name server.
 */
export async function resolveName(name: string, signal: AbortSignal): Promise<string[]> {
  signal.throwIfAborted()
  // Handle `localhost` here, because `getent` omits an IP family for which no interface has an
  // address, even for loopback.
  if (name === 'localhost') return ['127.0.0.1', '::1']
  if (name.startsWith('-')) throw new Error(`${name} is not a host name`)
  // On Windows, any user could put a program at the path of `getent`.
  if (process.platform === 'win32') return lookUpInProcess(name)

  try {
    return await runGetent(name, signal)
  } catch (error) {
    const isNotFound = (error as { code?: unknown }).code === notFoundExitCode
    if (isNotFound || signal.aborted) throw error

    // Fall back to `dns.lookup` if `getent` is missing, does not support `ahosts`, or is forbidden
    // by the Node.js permission model.
    return lookUpInProcess(name)
  }
}

/**
 * Resolves a DNS multiaddress to IP multiaddresses. Prefers IPv6 for `/dns6` and IPv4 otherwise,
 * and falls back to the other IP family if the name has no address in the preferred one.
 */
export async function resolveDnsAddress(address: string, signal: AbortSignal): Promise<string[]> {
  const [, kind, name = '', ...rest] = address.split('/')
  const hosts = await resolveName(name, signal)
  const addresses = hosts
    .map((host) => `/ip${isIP(host)}/${host}/${rest.join('/')}`)
    .filter(isDialable)
  if (addresses.length === 0) throw new Error(`${name} has no address that can be dialled`)

  const preferredPrefix = kind === 'dns6' ? '/ip6/' : '/ip4/'
  const preferred = addresses.filter((candidate) => candidate.startsWith(preferredPrefix))
  return preferred.length > 0 ? preferred : addresses
}

async function lookUpInProcess(name: string): Promise<string[]> {
  const records = await lookup(name, { all: true })
  return records.map(({ address }) => address)
}

async function runGetent(name: string, signal: AbortSignal): Promise<string[]> {
  // Spawning a process blocks the event loop for milliseconds, so spawn at most one per turn.
  spawnQueue = spawnQueue.then(() => setImmediate())
  await spawnQueue
  signal.throwIfAborted()

  const options = { signal, killSignal: 'SIGKILL' } as const
  const { stdout } = await promisify(execFile)('/usr/bin/getent', ['ahosts', name], options)
  return [...new Set(stdout.match(/^\S+/gm))].filter((address) => isIP(address) > 0)
}
