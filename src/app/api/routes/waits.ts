/**
 * Helpers that delay an HTTP request until a starting node has synced with its cluster, or can at
 * least serve reads. Before that the node may have only some of the keys, so a listing, a backup or a
 * deletion would be silently incomplete.
 */
import type { FastifyReply } from 'fastify'
import type { Node } from '../../../engine/node/node.ts'
import { LampfieldError } from '../../../engine/model/error.ts'

/**
 * How long a request waits for the node to join its cluster. The wait must be under a minute,
 * because most proxies close a connection that is idle for that long.
 */
const joinTimeoutMs = 50_000

/**
 * Returns a signal that is aborted when the client disconnects, so that a waiting request is not
 * carried out after its client has given up.
 */
export function createClientSignal({ raw }: FastifyReply): AbortSignal {
  const abortController = new AbortController()
  if (raw.destroyed) abortController.abort()
  raw.once('close', () => abortController.abort())
  return abortController.signal
}

export function untilJoined(node: Node, clientSignal: AbortSignal): Promise<void> {
  return waitForValues(node, clientSignal, () => node.hasJoined())
}

/**
 * Waits until the node can serve reads. That can be before it has joined its cluster, if it is only
 * waiting for a server at another site and has restored its values from disk.
 */
export function untilReadable(node: Node, clientSignal: AbortSignal): Promise<void> {
  return waitForValues(node, clientSignal, () => node.internals.readiness.isReadable)
}

/**
 * Like `untilReadable`, for device states and mailboxes. A node that has given up on its cluster
 * still serves its lamps, so their states can be read too.
 */
export async function untilLampsReadable(node: Node, clientSignal: AbortSignal): Promise<void> {
  await waitFor(node, clientSignal, () => node.internals.readiness.isReadable)
}

async function waitForValues(
  node: Node,
  signal: AbortSignal,
  isReady: () => boolean,
): Promise<void> {
  await waitFor(
    node,
    signal,
    () => isReady() && node.internals.readiness.completeness !== 'unknown',
  )
  assertHasValues(node)
}

async function waitFor(node: Node, signal: AbortSignal, isReady: () => boolean): Promise<void> {
  const startedAt = performance.now()
  const checkReady = (): boolean => {
    if (isReady()) return true
    if (performance.now() - startedAt < joinTimeoutMs) return false

    const { waitingFor = 'a configured peer to respond' } = node.internals.readiness
    const message = `the node is still waiting for ${waitingFor}: try again in a minute`
    throw new LampfieldError('not-running', message)
  }
  await node.until(checkReady, { signal })
}

/** Throws if the node knows that it lacks the values of its cluster. */
export function assertHasValues(node: Node): void {
  const { lack } = node.internals.readiness
  if (lack === undefined) return

  const message = `the node lacks the values of the cluster, because ${lack.reason}. ${lack.remedy}`
  throw new LampfieldError('not-running', message)
}
