/** Compares this node with every other server. */
import type { EntityId } from '../../model/entity-id.ts'
import { pause } from '../environment.ts'
import type { SyncResponse } from '../feed/messages.ts'
import { isStandby, placeOf, type DescribedMember, type Member } from '../membership/member.ts'
import { limits } from '../network/limits.ts'
import type { CheckedMember, CheckReport } from '../views.ts'
import { alarmsOf } from './alarms.ts'
import { isOfShownState, describeFinding, type Finding } from './findings.ts'
import type { Inspected } from './inspected.ts'
import { StateComparison } from './state-comparison.ts'

/**
 * Two nodes differ while a change is on its way, and a connection can just be replaced. So a check
 * looks again before it reports either.
 */
const looks = { count: 4, pauseMs: 250 }

/** A check waits for a node that has just started, and looks so often whether it has joined. */
const joinPauseMs = 50

const notJoined =
  'This server has not joined its cluster yet: it waits for the states of a server that it knows ' +
  'or has been given as a peer.'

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
  /** Whether all reachable members have the same feeds and registers, whatever they show. */
  readonly isReplicated: boolean
}

export async function check(node: Inspected, signal: AbortSignal | undefined): Promise<Comparison> {
  const { memberlist, roster } = node
  const hasJoined = await waitForJoin(node, signal)

  const others = memberlist
    .servers()
    .filter((member) => member !== memberlist.self && member.status !== 'left')
  const compared = await Promise.all(others.map((member) => checkMember(node, member, signal)))

  const alarms = alarmsOf(node)
  // A server that hears no other one may be the only one.
  const isQuiet = hasJoined && alarms.every(({ kind }) => kind === 'unheard')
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

  const messages = [...new Set(alarms.map(({ sentence }) => sentence))]
  const report = {
    agreed: isQuiet && findings.every(({ kind }) => kind === 'relayed'),
    members: checked.map((each) => ({ ...each, findings: each.findings.map(describeFinding) })),
    alarms: hasJoined ? messages : [...messages, notJoined],
  }
  const differing = compared.filter(({ verdict }) => verdict === 'differs')
  return { report, isReplicated: differing.every((each) => each.findings.every(isOfShownState)) }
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
  // In a busy cluster the feeds are equal only at some moments. One such moment is enough.
  let haveFeedsAgreed = false

  for (let look = 1; ; look += 1) {
    if (member.status === 'dead') return unreachable({ kind: 'gone' })
    if (isRelayed(member)) return unreachable({ kind: 'relayed' })

    const isLast = look === looks.count
    const inquiry = states.inquiry({ isLast })
    const result = await node.client.sync(member.peer, 'check', inquiry)

    if (result.kind === 'completed') {
      const ofStates = states.take(inquiry, result.header.shown ?? [])
      const ofFeeds = differences(node, result.header)
      haveFeedsAgreed ||= ofFeeds.length === 0

      const findings = haveFeedsAgreed ? ofStates : [...ofFeeds, ...ofStates]
      const isDecided = isLast || (haveFeedsAgreed && !states.differs)
      if (isDecided) return { verdict: findings.length === 0 ? 'agrees' : 'differs', findings }
    } else if (member.isConnected || isLast) {
      return unreachable({ kind: 'no-answer', error: result.reason })
    }
    await pause(node.settings.clock, looks.pauseMs, signal)
  }
}

/** Compares the feeds and the lasting values of this node with those in a response. */
function differences({ memberlist }: Inspected, { feeds, groups = [] }: SyncResponse): Finding[] {
  const servers = memberlist.servers()
  const theirs = new Map(feeds.map((feed) => [feed.peer, feed]))

  const findings = servers.flatMap(({ feed, description: { name: server } }): Finding | [] => {
    const { length = 0, isActive = false } = theirs.get(feed.peer) ?? {}
    if (feed.isActive !== isActive) {
      return { kind: isActive ? 'inactive-here' : 'inactive-there', server }
    }
    if (!isActive || length === feed.length) return []

    const updates = Math.abs(feed.length - length)
    return { kind: length < feed.length ? 'behind-there' : 'behind-here', server, updates }
  })

  const known = new Set(servers.map(({ peer }) => peer))
  const unknown = feeds.filter(({ peer, isActive }) => isActive && !known.has(peer))
  if (unknown.length > 0) findings.push({ kind: 'unknown-servers', count: unknown.length })

  for (const { channel } of groups) findings.push({ kind: 'lasting-values', channel })
  return findings
}

const unreachable = (finding: Finding): Outcome => ({ verdict: 'unreachable', findings: [finding] })

const isRelayed = (member: Member): boolean =>
  member.status === 'alive' && !member.isConnected && (member.feed.isActive || isStandby(member))

/** Discovery or a handshake has shown that it exists, and no message of it has arrived. */
const isOnlyFound = ({ status, contact }: Member): boolean =>
  status === 'unheard' && contact.addresses.length > 0
