/**
 * Requests that wait before they act. Until a node has joined it may have only some of the keys, and
 * a backup or a deletion would be incomplete without any error.
 */
import type { FastifyReply } from 'fastify'
import type { Node } from '../../cluster/node.ts'
import { LampfieldError } from '../../model/error.ts'

/** A connection that is silent for a minute is closed, here and by most proxies. */
const joinMaxMs = 50_000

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
  return waitFor(node, client, () => node.readiness.isReadable)
}

async function waitFor(node: Node, signal: AbortSignal, isReady: () => boolean): Promise<void> {
  const beganAt = performance.now()
  const test = (): boolean => {
    if (isReady()) return true
    if (performance.now() - beganAt < joinMaxMs) return false

    const message = `the node still waits for ${node.readiness.waitingFor}: try again in a minute`
    throw new LampfieldError('not-running', message)
  }
  await node.until(test, { signal })
}
