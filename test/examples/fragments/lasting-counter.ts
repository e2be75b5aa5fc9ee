/** A counter that outlives its process. */
import { defineChannel, isFiniteNumber, type Node } from 'lampfield'

export const hits = defineChannel({
  name: 'hits',
  value: isFiniteNumber,
  lasting: true,
  persistent: false,
})

export function createCounter(node: Node) {
  const totals = new Map<string, number>()
  function add(key: string, amount: number): void {
    const name = key.slice(0, key.lastIndexOf('/'))
    const total = (totals.get(name) ?? 0) + amount
    if (total === 0) totals.delete(name)
    else totals.set(name, total)
  }
  for (const { key, value } of node.list(hits)) add(key, value)
  node.addEventListener(
    'change',
    ({ detail: { key, before = 0, after = 0 } }) => add(key, after - before),
    {
      channel: hits,
    },
  )

  /** Counts a request, and returns the client's total on all servers in this minute. */
  return async (client: string, minute = Math.floor(Date.now() / 60_000)) => {
    const name = `${minute}/${client}`
    const key = `${name}/${node.peer}`
    await node.set(hits, key, (node.get(hits, key) ?? 0) + 1, { ttlMs: 60_000 })
    return totals.get(name) ?? 0
  }
}
