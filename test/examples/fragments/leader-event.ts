/** An event that only the leader handles. */
import type { Channel, Node } from 'lampfield'

export function onOnline(node: Node, online: Channel<number>, notify: (user: string) => void) {
  node.addEventListener(
    'change',
    ({ detail: { key: user, before } }) => {
      const isLeader = node.leader(online, { servers: 3 })?.status === 'self'
      if (before === undefined && isLeader) notify(user)
    },
    { channel: online },
  )
}
