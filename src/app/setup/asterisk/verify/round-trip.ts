/**
 * Verifies that `lampfield asterisk setup` has worked, by waiting until the restarted node reports
 * that a state has travelled to Asterisk and back.
 */
import { formatProblemsFor } from '../../../../pbx/bridge/problems.ts'
import { formatAddress, type AsteriskSettings } from '../../../../pbx/bridge/settings.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import { requestBridgeStatus } from '../inspect/running-node.ts'
import { LampfieldError } from '../../../../engine/model/error.ts'
import { pollUntil } from '../../wait.ts'

export interface RoundTripTimeouts {
  readonly timeoutMs: number
  /**
   * The timeout that applies instead of `timeoutMs` while Asterisk is rejecting the node's SIP
   * requests. It can be shorter, so that the setup fails early in that case.
   */
  readonly refusalTimeoutMs: number
}

interface Observation {
  readonly problems: readonly string[]
  readonly isRefused?: boolean
}

/**
 * Waits until the node reports that a state has travelled to Asterisk and back. Returns an empty
 * list on success, and otherwise the problems last seen.
 */
export async function verifyRoundTrip(
  client: ApiClient,
  settings: AsteriskSettings,
  { timeoutMs, refusalTimeoutMs }: RoundTripTimeouts,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const refusalDeadline = Date.now() + refusalTimeoutMs
  let lastObservation: Observation = { problems: [] }

  const isDecided = async (): Promise<boolean> => {
    lastObservation = await observeBridge(client, settings)
    return (
      lastObservation.problems.length === 0 ||
      (lastObservation.isRefused === true && Date.now() > refusalDeadline)
    )
  }
  await pollUntil(isDecided, timeoutMs, signal)
  return lastObservation.problems
}

async function observeBridge(client: ApiClient, settings: AsteriskSettings): Promise<Observation> {
  try {
    const { sipListen, problems, link, roundTrip } = await requestBridgeStatus(client)
    const plannedAddress = formatAddress(settings.sipListen)
    if (sipListen !== plannedAddress) {
      return { problems: [`The node listens at ${sipListen}, and not at ${plannedAddress}.`] }
    }
    // A banned node gets no response at all, although Asterisk's own reports may still arrive.
    const isAnswered = link === 'refused' || link === 'in step'
    const advice = isAnswered ? [] : [formatBanAdvice(settings)]
    if (problems.length > 0) {
      const { conditions } = await client.request('getNode')
      return {
        problems: [...formatProblemsFor('asterisk setup', problems, conditions), ...advice],
        isRefused: link === 'refused',
      }
    }
    return { problems: roundTrip ? [] : ['Asterisk has not reported its states.', ...advice] }
  } catch (error) {
    if (!(error instanceof LampfieldError)) throw error
    return { problems: [error.message] }
  }
}

/**
 * Asterisk logs each request of a node that it does not know, and the stock jail of fail2ban counts
 * those lines. The jail spares 127.0.0.1, but not the other loopback addresses.
 */
const formatBanAdvice = ({ sipListen: { host } }: AsteriskSettings): string =>
  `If fail2ban runs, it may have banned the node: add ${host} to its ignoreip, and run ` +
  `"fail2ban-client unban ${host}".`
