/** Waits for Asterisk and the node, which commands can only poll. */
import { setTimeout } from 'node:timers/promises'

const pollIntervalMs = 250

/** Resolves with false if the condition is still false after the timeout. */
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
