/**
 * After the setup, finds out which servers the restarted node shares states with, or why there are
 * none.
 */
import type { ApiClient } from '../../../api/client/client.ts'
import type { Check, Member } from '../../../api/schemas.ts'
import type { Condition } from '../../../model/condition.ts'
import { pollUntil } from '../../wait.ts'

/**
 * How long to wait for the node to discover the other servers, or to raise an alarm that says why
 * it cannot reach them.
 */
const discoveryTimeoutMs = 15_000

export interface ClusterReport {
  /** The live members of the cluster, excluding this node. */
  readonly otherMembers: readonly Member[]
  readonly check: Check
  readonly conditions: readonly Condition[]
  readonly isBehindFirewall: boolean
  readonly hasKey: boolean
}

/**
 * Polls until the node agrees with the other servers, raises an alarm or times out, and returns the
 * last report.
 */
export async function verifyCluster(client: ApiClient): Promise<ClusterReport> {
  let report!: ClusterReport
  await pollUntil(async () => {
    report = await readClusterReport(client)
    const { otherMembers, check } = report
    return check.alarms.length > 0 || (otherMembers.length > 0 && check.agreed)
  }, discoveryTimeoutMs)
  return report
}

export async function readClusterReport(client: ApiClient): Promise<ClusterReport> {
  const otherMembers = (await client.members()).filter(({ status }) => status === 'alive')
  const check = await client.check()

  // Fetch the members again, because an alarm may have been raised during the check.
  const alarms = (await client.members()).flatMap(({ alarmDetails = [] }) => alarmDetails)
  const isBehindFirewall = alarms.some(({ cause }) => cause === 'firewall')
  const { keyed, conditions = [] } = await client.node()
  return { otherMembers, check, conditions, isBehindFirewall, hasKey: keyed }
}
