/** Compares this node with every other server. */
import { conditionKinds, sentencesOf } from '../../model/condition.ts'
import type { EntityId } from '../../model/entity-id.ts'
import { pause } from '../environment.ts'
import { isStandby, placeOf, type DescribedMember, type Member } from '../membership/member.ts'
import { limits } from '../network/limits.ts'
import { lengthIn } from '../replication/sync/client.ts'
import type { CheckedMember, CheckReport } from '../views.ts'
import { absencesOf } from './absences.ts'
import { alarmSymptomsOf } from './alarms.ts'
import { isHarmless, isOfShownState, describeFinding, type Finding } from './findings.ts'
import type { Inspected } from './inspected.ts'
import { ReplicaComparison } from './replica-comparison.ts'
import { StateComparison } from './state-comparison.ts'

/**
 * Two nodes differ while a change is on its way, and a connection can just be replaced. So a check
 * looks again before it reports either. Missing updates get `lateMs` to arrive.
 */
const looks = { count: 4, pauseMs: 250, lateMs: 3000 }

/** A check waits for a node that has just started, and polls its readiness at this interval. */
const joinPauseMs = 50

interface Outcome {
  readonly verdict: CheckedMember['verdict']
  readonly findings: readonly Finding[]
}

interface Checked extends Outcome {
  readonly entity: EntityId
  readonly name: string
}

export interface Comparison {
  readonly report: CheckReport
  /**
   * Whether all reachable members have the same feeds and registers, whatever they show, as far as
   * their entry limits allow.
   */
  readonly isReplicated: boolean
}

export async function check(node: Inspected, signal: AbortSignal | undefined): Promise<Comparison> {
  const { memberlist, roster } = node
  const hasJoined = await waitForJoin(node, signal)

  const others = memberlist
    .servers()
    .filter((member) => member !== memberlist.self && member.status !== 'left')
  const compared = await Promise.all(others.map((member) => checkMember(node, member, signal)))

  const alarms = alarmSymptomsOf(node)
  const isQuiet = hasJoined && alarms.every(({ kind }) => conditionKinds[kind].severity === 'note')
  const isAlone = memberlist.live().length === 1
  const found = isQuiet && isAlone ? memberlist.others().filter(isOnlyFound) : []

  const checked: Checked[] = [
    ...compared,
    ...found.map((member) => ({
      entity: member.feed.entity,
      name: placeOf(member),
      ...unreachable({ kind: 'only-found' }),
    })),
    ...roster
      .missing()
      .map(({ entity, name }) => ({ entity, name, ...unreachable({ kind: 'gone' }) })),
  ]
  const findings = checked.flatMap((each) => each.findings)

  const joining = [...absencesOf(node)].filter(({ kind }) => kind === 'joining')
  const report = {
    agreed: isQuiet && findings.every(isHarmless),
    members: checked.map((each) => ({ ...each, findings: each.findings.map(describeFinding) })),
    alarms: sentencesOf([...alarms, ...joining]),
  }
  const differing = compared.filter(({ verdict }) => verdict === 'differs')
  return { report, isReplicated: differing.every((each) => isPermanent(node, each.findings)) }
}

/** Whether waiting cannot resolve the differences with a member. */
function isPermanent({ memberlist }: Inspected, findings: readonly Finding[]): boolean {
  if (findings.some(({ kind }) => kind === 'over-limit')) return true

  const ignoresFeed = memberlist.live().some(({ feed }) => feed.isIgnored)
  const isOfIgnoredFeed = ({ kind }: Finding): boolean =>
    ignoresFeed && ['unknown-servers', 'inactive-here', 'lasting-values'].includes(kind)
  return findings.every((finding) => isOfShownState(finding) || isOfIgnoredFeed(finding))
}

async function waitForJoin(
  { readiness, settings: { clock } }: Inspected,
  signal?: AbortSignal,
): Promise<boolean> {
  const endsAt = clock.now() + limits.aloneMs + looks.pauseMs
  while (!readiness.hasJoined && clock.now() < endsAt && signal?.aborted !== true) {
    await pause(clock, joinPauseMs, signal)
  }
  return readiness.hasJoined
}

async function checkMember(
  node: Inspected,
  member: DescribedMember,
  signal?: AbortSignal,
): Promise<Checked> {
  const { entity, name } = member.description
  const over = new AbortController()
  const states = new StateComparison(node.replica.states, over.signal)
  try {
    return { entity, name, ...(await lookRepeatedly(node, member, states, signal)) }
  } finally {
    over.abort()
  }
}

async function lookRepeatedly(
  node: Inspected,
  member: Member,
  states: StateComparison,
  signal?: AbortSignal,
): Promise<Outcome> {
  const { clock } = node.settings
  const replicas = new ReplicaComparison(node)
  const lateAt = clock.now() + looks.lateMs

  for (let look = 1; ; look += 1) {
    const absence = absenceOf(member)
    if (absence !== undefined) return unreachable(absence)

    const hasLookedEnough = look >= looks.count
    const inquiry = states.inquiry({ withValues: look >= looks.count - 1 })
    const claimedLength = node.server.claimedLengthOf(member)
    const result = await node.client.sync(member.peer, 'check', inquiry)

    if (result.kind === 'completed') {
      const lacking = replicas.take(result.header)
      const findings = [...lacking, ...states.take(inquiry, result.header.shown ?? [])]

      // A member that is still fetching this node's feed has no copy either, but never claimed one.
      const hasNoCopy = lengthIn(result.header, node.memberlist.self.peer) === 0
      const isInactive = lacking.some(({ kind }) => kind === 'inactive-there')
      if (claimedLength > 0 && hasNoCopy && isInactive) findings.push({ kind: 'over-limit' })

      const areEqual = lacking.length === 0 && !replicas.differs && !states.differs
      // The sync itself would have brought an unknown server.
      const isLate = lacking.length > 0 && lacking.every(({ kind }) => kind !== 'unknown-servers')
      const canArrive = isLate && clock.now() < lateAt && signal?.aborted !== true
      const needsProof = findings.length === 0 && states.hasSuspects && look === looks.count
      const isDecided = areEqual || (hasLookedEnough && !canArrive && !needsProof)
      if (isDecided) return { verdict: findings.length === 0 ? 'agrees' : 'differs', findings }
    }

    // After a failure, the pause lets a goodbye arrive.
    const isFinal = member.isConnected || hasLookedEnough
    await pause(clock, looks.pauseMs, signal)
    if (result.kind === 'failed' && isFinal) {
      return unreachable(absenceOf(member) ?? { kind: 'no-answer', error: result.reason })
    }
  }
}

/** Why a member cannot be asked. */
function absenceOf(member: Member): Finding | undefined {
  if (member.status === 'dead') return { kind: 'gone' }
  if (member.status === 'left') return { kind: 'left' }
  if (member.health.verdict.reason === 'restarts') return { kind: 'restarts' }
  return isRelayed(member) ? { kind: 'relayed' } : undefined
}

const unreachable = (finding: Finding): Outcome => ({ verdict: 'unreachable', findings: [finding] })

const isRelayed = (member: Member): boolean =>
  member.status === 'alive' && !member.isConnected && (member.feed.isActive || isStandby(member))

/** Discovery or a handshake has shown that it exists, and no message of it has arrived. */
const isOnlyFound = ({ status, contact }: Member): boolean =>
  status === 'unheard' && contact.addresses.length > 0
