/**
 * Chooses the addresses that the `OutageProber` watches: those of the servers that this node has
 * lost, and of neighbours whose WAN link has gone silent. A server is not lost while it is alive
 * behind a relay, or after it has announced a restart.
 */
import type { FailureDetector } from '../liveness/failure-detector.ts'
import { isLive } from '../liveness/health.ts'
import { isSynced, type Member } from '../member.ts'
import type { Memberlist } from '../memberlist.ts'
import { dialAddressesOf, lastAddressOf } from './addresses.ts'
import { maxReplacementRoundTripMs, type ProbeTarget } from './outage-prober.ts'
import { membersAt, type Seed } from './seeds.ts'

export type SilenceDetector = Pick<FailureDetector, 'isSilent'>

export function listProbeTargets(
  memberlist: Memberlist,
  seeds: readonly Seed[],
  detector: SilenceDetector,
  now: number,
): ProbeTarget[] {
  const candidates = [
    ...seeds.flatMap((seed) => seedTargetsOf(seed, memberlist)),
    ...memberlist.others().flatMap((member) => memberTargetsOf(member, detector, now)),
  ]

  // An address can be listed several times, and the entry with the highest priority wins.
  const targets = new Map<string, ProbeTarget>()
  for (const kind of ['other', 'configured', 'neighbour']) {
    for (const target of candidates) if (target.kind === kind) targets.set(target.address, target)
  }

  // Another server can advertise an address that this one has too, such as that of Docker's bridge.
  for (const address of memberlist.self.description?.addresses ?? []) targets.delete(address)
  return [...targets.values()]
}

function seedTargetsOf(seed: Seed, memberlist: Memberlist): ProbeTarget[] {
  const { address, failures, wasNeighbour, lastReachedAt } = seed
  if (failures === 0 && !wasNeighbour) return []

  const members = membersAt(seed, memberlist)
  if (members.some((member) => member.isConnected || isLive(member))) return []

  const seedKind = seed.kind === 'configured' ? 'configured' : 'other'
  const kind = wasNeighbour ? 'neighbour' : seedKind
  return [{ address, kind, lostAt: lastReachedAt, member: members[0] }]
}

function memberTargetsOf(member: Member, detector: SilenceDetector, now: number): ProbeTarget[] {
  if (member.isConnected) {
    const address = isWorthReplacing(member, detector) ? lastAddressOf(member) : undefined
    return address === undefined ? [] : [{ address, kind: 'neighbour', lostAt: now, member }]
  }
  if (!isLost(member)) return []

  const lastAddress = lastAddressOf(member)
  return dialAddressesOf(member).map((address) => ({
    address,
    kind: address === lastAddress ? 'neighbour' : 'other',
    lostAt: member.contact.backoffStartedAt,
    member,
  }))
}

/**
 * A connection is kept until its first sync has completed. Otherwise a flapping link would close
 * one after the other, which the diagnosis takes for a link that drops large packets.
 */
function isWorthReplacing(member: Member, detector: SilenceDetector): boolean {
  const { link } = member.health
  if (link === undefined || !isSynced(member)) return false
  return link.roundTripMs < maxReplacementRoundTripMs && detector.isSilent(link)
}

function isLost({ status, health, contact: { attempts } }: Member): boolean {
  const isRestarting = status === 'suspect' && health.restartDeadline !== undefined
  if (status === 'alive' || status === 'left' || isRestarting) return false

  // Do not wait for the first redial of a former neighbour to fail, which takes 1.5 s per address.
  const isBeingRedialled = health.link !== undefined && attempts.nextAt !== undefined
  return attempts.failures > 0 || isBeingRedialled
}
