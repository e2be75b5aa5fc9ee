/**
 * Benchmark hosts that share the loopback interface, for suites that must run without privileges.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { devNull } from 'node:os'
import { Host, ipcSpawnOptions } from './host.ts'
import { range } from './numbers.ts'
import { hasCode } from './processes.ts'
import { now } from './time.ts'

const address = '127.0.0.1'

/**
 * The port that was allocated last. Ports are taken from below the ephemeral range, so that no
 * outgoing connection grabs a node's port while the node restarts.
 */
let lastPort = randomInt(24_000, 32_000)

/**
 * A host that is just a port on the loopback interface, with no data directory. It needs neither
 * privileges nor extra tools. A partition resets its connections, like a firewall that rejects
 * packets.
 */
export class LoopbackHost extends Host {
  static async createMany(count: number): Promise<LoopbackHost[]> {
    const ports = await Promise.all(range(count).map(findFreePort))
    return ports.map((port) => new LoopbackHost(address, port, devNull))
  }

  override start(): void {
    super.start()
    void this.call('installFirewall')
  }

  isolate(): number {
    const isolatedAt = now()
    void this.call('isolate')
    return isolatedAt
  }

  reconnect(): number {
    const healedAt = now()
    void this.call('reconnect')
    return healedAt
  }

  protected spawnNode(args: readonly string[]): ChildProcess {
    return spawn(process.execPath, args, ipcSpawnOptions)
  }

  protected killProcess(child: ChildProcess): void {
    child.kill('SIGKILL')
  }
}

export async function findFreePort(): Promise<number> {
  lastPort += 1
  const port = lastPort
  const server = createServer().listen(port, address)
  try {
    await once(server, 'listening')
  } catch (error) {
    if (hasCode(error, 'EADDRINUSE')) return findFreePort()
    throw error
  }

  await once(server.close(), 'close')
  return port
}
