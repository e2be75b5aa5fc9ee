/** Whether a state goes from the restarted node to Asterisk and back. */
import type { BridgeStatus } from '../../../asterisk/bridge.ts'
import { withoutAdvice } from '../../../asterisk/problems.ts'
import { addressText, type AsteriskSettings } from '../../../asterisk/settings.ts'
import type { ControlClient } from '../../../control/client/client.ts'
import { LampfieldError } from '../../../model/error.ts'
import { pollUntil } from '../../wait.ts'

export interface Timeouts {
  readonly timeoutMs: number
  /** After this time, a refusal by Asterisk is final. */
  readonly refusedMs: number
}

interface Observation {
  readonly problems: readonly string[]
  readonly isRefused?: boolean
}

/** Waits for the round trip. Returns the problems if there is none. */
export async function verifyRoundTrip(
  client: ControlClient,
  settings: AsteriskSettings,
  { timeoutMs, refusedMs }: Timeouts,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const refusalDeadline = Date.now() + refusedMs
  let last: Observation = { problems: [] }

  const isDecided = async (): Promise<boolean> => {
    last = await observe(client, settings)
    return last.problems.length === 0 || (last.isRefused === true && Date.now() > refusalDeadline)
  }
  await pollUntil(isDecided, timeoutMs, signal)
  return last.problems.map(withoutAdvice)
}

async function observe(client: ControlClient, settings: AsteriskSettings): Promise<Observation> {
  try {
    const { sipListen, problems, link, roundTrip } = await client.asterisk<BridgeStatus>()
    const planned = addressText(settings.sipListen)
    if (sipListen !== planned) {
      return { problems: [`The node listens at ${sipListen}, and not at ${planned}.`] }
    }
    if (problems.length > 0) return { problems, isRefused: link === 'refused' }
    return { problems: roundTrip ? [] : ['Asterisk has not reported its states.'] }
  } catch (error) {
    if (!(error instanceof LampfieldError)) throw error
    return { problems: [error.message] }
  }
}
