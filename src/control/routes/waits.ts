/**
 * Requests that wait before they act. Until a node has joined it may have only some of the keys, and
 * a backup or a deletion would be incomplete without any error.
 */
import type { FastifyReply } from 'fastify'
import type { Node } from '../../cluster/node.ts'
import { LampfieldError } from '../../model/error.ts'

/** A connection that is silent for a minute is closed, here and by most proxies. */
const joinMaxMs = 50_000

/** A read gives a restarted node this long to reach another server. Then its disk answers. */
const reconnectMs = 500

/** Aborted when the client has gone. Its request must not begin after that. */
export function clientSignal({ raw }: FastifyReply): AbortSignal {
  const gone = new AbortController()
  if (raw.destroyed) gone.abort()
  raw.once('close', () => gone.abort())
  return gone.signal
}

export function untilJoined(node: Node, client: AbortSignal): Promise<void> {
  return waitFor(node, client, () => node.hasJoined())
}

export function untilReadable(node: Node, client: AbortSignal): Promise<void> {
  return waitFor(
    node,
    client,
    (waitedMs) => node.hasJoined() || (node.readiness.isRestored && waitedMs >= reconnectMs),
  )
}

async function waitFor(
  node: Node,
  signal: AbortSignal,
  isReady: (waitedMs: number) => boolean,
): Promise<void> {
  const beganAt = performance.now()
  const test = (): boolean => {
    const waitedMs = performance.now() - beganAt
    if (isReady(waitedMs)) return true
    if (waitedMs < joinMaxMs) return false

    const message = `the node still waits for ${node.readiness.waitingFor}: try again in a minute`
    throw new LampfieldError('not-running', message)
  }
  await node.until(test, { signal })
}
