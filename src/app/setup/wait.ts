/**
 * A polling helper for commands that wait for Asterisk or the node, neither of which can notify
 * them.
 */
import { setTimeout } from 'node:timers/promises'

const pollIntervalMs = 250

/** Polls `condition` until it is true. Resolves with false if the timeout expires first. */
export async function pollUntil(
  condition: () => Promise<boolean>,
  timeoutMs: number,
  signal?: AbortSignal,
): Promise<boolean> {
  const deadline = Date.now() + timeoutMs
  while (Date.now() < deadline) {
    signal?.throwIfAborted()
    if (await condition()) return true
    await setTimeout(pollIntervalMs)
  }
  return false
}
