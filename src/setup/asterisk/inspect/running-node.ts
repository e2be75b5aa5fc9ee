/** The node on this machine. During a setup it is normal that it does not run, or has no bridge. */
import type { BridgeStatus } from '../../../asterisk/bridge.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import { LampfieldError } from '../../../model/error.ts'

/** The result of a request, or undefined if the node does not serve it. */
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
  return (await undefinedIfUnavailable(client.node())) !== undefined
}

/** The address at which the node listens for Asterisk now. */
export async function readBoundAddress(client: ApiClient): Promise<string | undefined> {
  return (await undefinedIfUnavailable(client.asterisk<BridgeStatus>()))?.sipListen
}
