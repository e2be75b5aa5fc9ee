/** Runs a program on a node until a signal arrives. */
import type { Node } from 'lampfield'

export async function runUntilSignal(node: Node, main: (signal: AbortSignal) => Promise<unknown>) {
  const stopping = new AbortController()
  const { signal } = stopping
  process.on('SIGINT', () => stopping.abort()).on('SIGTERM', () => stopping.abort())
  try {
    await node.start({ signal })
    await main(signal)
  } catch (error) {
    if (!signal.aborted) throw error
  } finally {
    await node.stop()
    // A task that ignores its signal would keep the process alive.
    if (signal.aborted) setTimeout(() => process.exit(), 1000).unref()
  }
}
