/**
 * Looks up host names with the resolver of the system, so that `/etc/hosts`, search domains and
 * `nsswitch.conf` apply. `dns.lookup` cannot be cancelled: while a name server is silent, it
 * occupies the thread pool of the application and keeps the process alive. So `getent` does the
 * work in a child process, where that is possible.
 */
import { execFile } from 'node:child_process'
import { lookup } from 'node:dns/promises'
import { isIP } from 'node:net'
import { setImmediate } from 'node:timers/promises'
import { promisify } from 'node:util'

/** `getent` exits with this status if the name has no address. */
const notFoundExitCode = 2

/** Resolves in the turn of the event loop in which the latest lookup starts. */
let lastSpawnTurn = Promise.resolve()

/**
 * The IP addresses of a name. Rejects if it has none. The resolver has its own timeouts, such as 5
 * s for a name server that is dead.
 */
export async function resolveName(name: string, signal: AbortSignal): Promise<string[]> {
  signal.throwIfAborted()
  // `getent` leaves out a family in which no interface has an address, also for loopback.
  if (name === 'localhost') return ['127.0.0.1', '::1']
  if (name.startsWith('-')) throw new Error(`${name} is not a host name`)

  try {
    return await runGetent(name, signal)
  } catch (error) {
    const isNotFound = (error as { code?: unknown }).code === notFoundExitCode
    if (isNotFound || signal.aborted) throw error

    // `getent` is missing, lacks `ahosts`, or is forbidden by the permission model of Node.js.
    const records = await lookup(name, { all: true })
    return records.map(({ address }) => address)
  }
}

/** All addresses of a name: those of the family that the multiaddress names, or else the others. */
export async function resolveDnsAddress(address: string, signal: AbortSignal): Promise<string[]> {
  const [, kind, name = '', ...rest] = address.split('/')
  const all = await resolveName(name, signal)
  const preferred = all.filter((host) => isIP(host) === (kind === 'dns6' ? 6 : 4))
  const hosts = preferred.length > 0 ? preferred : all
  return hosts.map((host) => `/ip${isIP(host)}/${host}/${rest.join('/')}`)
}

async function runGetent(name: string, signal: AbortSignal): Promise<string[]> {
  // The start of a process blocks the event loop for milliseconds, so each gets a turn of its own.
  lastSpawnTurn = lastSpawnTurn.then(() => setImmediate())
  await lastSpawnTurn
  signal.throwIfAborted()

  const options = { signal, killSignal: 'SIGKILL' } as const
  const { stdout } = await promisify(execFile)('/usr/bin/getent', ['ahosts', name], options)
  return [...new Set(stdout.match(/^\S+/gm))].filter((address) => isIP(address) > 0)
}
