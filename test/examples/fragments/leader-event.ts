/** An event that only the leader handles. */
import type { Channel, Node } from 'lampfield'

export function onOnline(
  node: Node,
  online: Channel<number>,
  notify: (user: string) => void,
  signal?: AbortSignal,
) {
  return node.lead(online, { servers: 3, signal }, async (leading) => {
    for await (const { key: user, before } of node.watch(online, '*', { signal: leading })) {
      if (before === undefined) notify(user)
    }
  })
}
