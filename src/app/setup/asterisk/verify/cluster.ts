/**
 * The last step of `lampfield asterisk setup`: finds out which other servers the restarted node
 * shares states with, or why there are none.
 */
import type { ApiClient } from '../../../api/client/client.ts'
import type { Check, Member } from '../../../api/schemas.ts'
import type { Condition } from '../../../../engine/model/condition.ts'
import { pollUntil } from '../../wait.ts'

/**
 * How long the setup waits for the node to either discover other servers or raise an alarm that
 * explains why they are unreachable.
 */
const discoveryTimeoutMs = 15_000

export interface ClusterReport {
  /** The live members, excluding this node. */
  readonly otherMembers: readonly Member[]
  readonly check: Check
  readonly conditions: readonly Condition[]
  readonly isBehindFirewall: boolean
}

/**
 * Waits until the node has found at least one other server and their states match, and returns a
 * report on the cluster. Stops waiting if an alarm explains why not, or the timeout expires.
 */
export async function verifyCluster(client: ApiClient): Promise<ClusterReport> {
  let report!: ClusterReport
  await pollUntil(async () => {
    // Not every alarm may end the wait. Joining raises one of its own, and a node without other
    // members needs a few seconds more for the alarm that names the cause, such as a firewall.
    const { conditions } = await client.request('getNode')
    const isJoining = conditions.some(({ kind }) => kind === 'joining')
    const isIsolated = conditions.some(({ kind }) => kind === 'alone' || kind === 'unheard')

    report = await readClusterReport(client)
    const { otherMembers, check } = report
    const hasAlarm = check.alarms.length > 0 && !isJoining
    return otherMembers.length > 0 ? check.agreed || hasAlarm : isIsolated && hasAlarm
  }, discoveryTimeoutMs)
  return report
}

export async function readClusterReport(client: ApiClient): Promise<ClusterReport> {
  const otherMembers = (await client.request('listMembers')).filter(
    ({ status }) => status === 'alive',
  )
  const check = await client.request('check')

  // Read the alarms from a fresh member list, because a new one may have been raised while
  // the check was running.
  const alarms = (await client.request('listMembers')).flatMap(({ alarmDetails }) => alarmDetails)
  const isBehindFirewall = alarms.some(({ cause }) => cause === 'firewall')
  const { conditions } = await client.request('getNode')
  return { otherMembers, check, conditions, isBehindFirewall }
}
