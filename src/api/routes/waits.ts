/**
 * Requests that wait before they act. Until a node has joined it may have only some of the keys, and
 * a backup or a deletion would be incomplete without any error.
 */
import type { FastifyReply } from 'fastify'
import type { Node } from '../../cluster/node.ts'
import { LampfieldError } from '../../model/error.ts'

/** A connection that is silent for a minute is closed, here and by most proxies. */
const joinTimeoutMs = 50_000

/** Aborted when the client has gone. Its request must not begin after that. */
export function createClientSignal({ raw }: FastifyReply): AbortSignal {
  const abortController = new AbortController()
  if (raw.destroyed) abortController.abort()
  raw.once('close', () => abortController.abort())
  return abortController.signal
}

export function untilJoined(node: Node, clientSignal: AbortSignal): Promise<void> {
  return waitFor(node, clientSignal, () => node.hasJoined())
}

export function untilReadable(node: Node, clientSignal: AbortSignal): Promise<void> {
  return waitFor(node, clientSignal, () => node.readiness.isReadable)
}

async function waitFor(node: Node, signal: AbortSignal, isReady: () => boolean): Promise<void> {
  const startedAt = performance.now()
  const checkReady = (): boolean => {
    if (isReady()) return true
    if (performance.now() - startedAt < joinTimeoutMs) return false

    const message = `the node still waits for ${node.readiness.waitingFor}: try again in a minute`
    throw new LampfieldError('not-running', message)
  }
  await node.until(checkReady, { signal })
}
