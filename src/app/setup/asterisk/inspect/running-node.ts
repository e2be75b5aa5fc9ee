/**
 * Queries the Lampfield node on this machine for `lampfield asterisk setup`. These helpers tolerate
 * a node that is down or not yet configured for Asterisk, because both are normal during the setup.
 */
import type { BridgeStatus } from '../../../../pbx/bridge/bridge.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import { LampfieldError } from '../../../../engine/model/error.ts'

/**
 * Resolves with the result of an API request, or with undefined if the node is unreachable or
 * rejects the request.
 */
export async function undefinedIfUnavailable<Result>(
  request: Promise<Result>,
): Promise<Result | undefined> {
  try {
    return await request
  } catch (error) {
    if (error instanceof LampfieldError) return undefined
    throw error
  }
}

export async function isNodeRunning(client: ApiClient): Promise<boolean> {
  return (await undefinedIfUnavailable(client.request('getNode'))) !== undefined
}

/** Rejects with `not-found` if the daemon runs without a bridge. */
export const requestBridgeStatus = (client: ApiClient): Promise<BridgeStatus> =>
  client.request('getAsterisk') as Promise<never>

/** Returns the SIP address on which the node currently listens for Asterisk, if there is one. */
export async function readBoundAddress(client: ApiClient): Promise<string | undefined> {
  return (await undefinedIfUnavailable(requestBridgeStatus(client)))?.sipListen
}
