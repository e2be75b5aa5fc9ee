/** Reports a user as offline only after a grace period. */
import type { Channel, Node } from 'lampfield'

export function onOffline(node: Node, online: Channel<number>, report: (user: string) => void) {
  const timers = new Map<string, NodeJS.Timeout>()

  function expire(user: string): void {
    timers.delete(user)
    if (node.status === 'running') report(user)
  }

  node.addEventListener(
    'change',
    ({ detail: { key: user, after } }) => {
      clearTimeout(timers.get(user))
      timers.delete(user)
      if (after === undefined) timers.set(user, setTimeout(expire, 10_000, user).unref())
    },
    { channel: online },
  )
}
