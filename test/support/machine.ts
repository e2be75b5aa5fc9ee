/** What tests use of this machine. */
import { spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll } from 'vitest'

/** An empty directory, which is removed after the tests of this file. */
export function makeTempDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'lampfield-test-'))
  afterAll(() => rmSync(directory, { recursive: true, force: true }))
  return directory
}

/**
 * Whether tests can use these commands, and `root` for the rights of root. Otherwise it prints what
 * is missing, so that skipped tests have a reason. In CI everything must be there, so it throws.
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
 * A UDP port of 127.0.0.1. Linux gives it to no program that asks for any port, so it stays free
 * while its server restarts.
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
