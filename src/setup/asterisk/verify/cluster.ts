/** With which servers the restarted node shares its states, or why with none. */
import type { ApiClient } from '../../../api/client/client.ts'
import type { Check, Member } from '../../../api/schemas.ts'
import type { Condition } from '../../../model/condition.ts'
import { pollUntil } from '../../wait.ts'

/** A node finds the others within this time, or knows why it cannot reach them. */
const discoveryTimeoutMs = 15_000

export interface ClusterReport {
  /** The other live servers. */
  readonly otherMembers: readonly Member[]
  readonly check: Check
  readonly conditions: readonly Condition[]
  readonly isBehindFirewall: boolean
  readonly hasKey: boolean
}

/** Waits until the node has found the other servers. */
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

  // An alarm can begin during the check, so the members are read again.
  const alarms = (await client.members()).flatMap(({ alarmDetails = [] }) => alarmDetails)
  const isBehindFirewall = alarms.some(({ cause }) => cause === 'firewall')
  const { keyed, conditions = [] } = await client.node()
  return { otherMembers, check, conditions, isBehindFirewall, hasKey: keyed }
}
