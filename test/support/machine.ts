/**
 * Helpers for resources of the test machine: temporary directories, installed commands and ports.
 */
import { spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll } from 'vitest'

/** Creates an empty directory, which is removed after all tests of the calling file. */
export function makeTempDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'lampfield-test-'))
  afterAll(() => rmSync(directory, { recursive: true, force: true }))
  return directory
}

/**
 * Returns whether all the given commands are installed. The name `root` checks for root privileges
 * instead. Anything missing is printed, to explain why tests are skipped. In CI it throws instead,
 * because no test may be skipped there.
 */
export function hasPrerequisites(...needed: readonly string[]): boolean {
  const isAvailable = (name: string): boolean =>
    name === 'root' ? process.getuid?.() === 0 : spawnSync('which', [name]).status === 0
  const missing = needed.filter((name) => !isAvailable(name))
  if (missing.length === 0) return true
  if (process.env['CI'] !== undefined) throw new Error(`these tests need ${missing.join(', ')}`)
  process.stderr.write(`skipped, because this is missing: ${missing.join(', ')}\n`)
  return false
}

let lastPort = randomInt(10_000, 23_000)

/**
 * Returns an unused UDP port on 127.0.0.1. The port is below Linux's ephemeral range, so that no
 * other socket is assigned to it while its server restarts.
 */
export async function freePort(): Promise<number> {
  const port = (lastPort += 1)
  const socket = createSocket('udp4').bind(port, '127.0.0.1')
  const isFree = await once(socket, 'listening').then(
    () => true,
    () => false,
  )
  socket.close()
  return isFree ? port : freePort()
}
