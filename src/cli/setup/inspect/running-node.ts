/** The node on this machine. During a setup it is normal that it does not run, or has no bridge. */
import type { BridgeStatus } from '../../../asterisk/bridge.ts'
import type { ControlClient } from '../../../control/client/client.ts'
import { LampfieldError } from '../../../model/error.ts'

/** The result of a request, or undefined if the node does not serve it. */
export async function ifServed<Result>(request: Promise<Result>): Promise<Result | undefined> {
  try {
    return await request
  } catch (error) {
    if (error instanceof LampfieldError) return undefined
    throw error
  }
}

export async function isNodeRunning(client: ControlClient): Promise<boolean> {
  return (await ifServed(client.node())) !== undefined
}

/** The address at which the node listens for Asterisk now. */
export async function readBoundAddress(client: ControlClient): Promise<string | undefined> {
  return (await ifServed(client.asterisk<BridgeStatus>()))?.sipListen
}
