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
  }
}
