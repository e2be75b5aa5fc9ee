/** Finds the servers that are absent: their lamps are grey, and changes reach them only later. */
import { formatServers } from '../../api/inspection/gaps.ts'
import type { Member, NodeInfo } from '../../api/schemas.ts'
import { findBuiltInChannel } from '../../../pbx/states/built-in-channels.ts'
import { isPhone } from '../../../pbx/states/device-name.ts'
import type { RemovedLamps } from './state-store.ts'

/** How long after its phones are withdrawn a server can take to say that its Asterisk is silent. */
const silenceNewsDelayMs = 3000

export type ServerRef = Pick<Member, 'entity' | 'name'>

/**
 * A server that the node knows from before its start, but does not list as a member. The node no
 * longer has its states.
 */
export interface UnlistedServer extends ServerRef {
  readonly status: 'dead' | 'left'
}

/** What the daemon has last said about the servers of its cluster. */
export interface Servers {
  readonly node?: NodeInfo
  readonly members: readonly Member[]
  readonly unlisted: readonly UnlistedServer[]
  /** When the daemon said so. The durations of a member count back from this time. */
  readonly polledAt: number
}

export const isLiveMember = ({ status }: Member): boolean => status !== 'dead' && status !== 'left'

export function findUnlistedServers(node: NodeInfo, members: readonly Member[]): UnlistedServer[] {
  const missing = node.conditions.filter(({ kind }) => kind === 'server-dead')
  return [
    ...missing.map(({ entity, server }) => ({ entity, name: server, status: 'dead' as const })),
    ...node.departedServers.map((server) => ({ ...server, status: 'left' as const })),
  ].filter(({ entity }) => !members.some((member) => member.entity === entity))
}

/**
 * Returns a sentence that says which servers do not get a change of a lasting value now, or
 * undefined if all are reachable.
 */
export function describeLateFollowers({ node, members, unlisted }: Servers): string | undefined {
  // A program that has left is not expected back, and one with other channels gets no such change.
  const willFollow = ({ status, version, channels }: Member): boolean =>
    (status === 'suspect' || status === 'dead' || (status === 'left' && version !== null)) &&
    channels.some(({ channel }) => findBuiltInChannel(channel) !== undefined)
  const names = [...members.filter(willFollow), ...unlisted].map(({ name }) => name)
  if (names.length > 0) {
    const subject = names.length === 1 ? 'it is' : 'they are'
    return `${formatServers(names)} will follow when ${subject} reachable again.`
  }

  const isCutOff = node?.joined !== true || node.conditions.some(({ kind }) => kind === 'alone')
  return isCutOff ? 'The other servers will follow when they are reachable.' : undefined
}

/**
 * Returns those of the lamps without a state that can now disappear. A phone stays while its server
 * or its Asterisk is down, and every lamp stays while the node is still looking for the others.
 */
export function selectExpiredLamps(
  removedLamps: RemovedLamps,
  { node, members, unlisted }: Servers,
): RemovedLamps {
  if (node?.joined !== true) return new Map()

  const absentEntities = new Set<unknown>([...unlisted, ...members].map(({ entity }) => entity))
  for (const member of members) {
    if (isLiveMember(member) && member.asterisk !== 'silent') absentEntities.delete(member.entity)
  }
  return new Map(
    [...removedLamps].filter(([device, { by, noticedAt }]) => {
      const mayReturn = absentEntities.has(by) || Date.now() - noticedAt < silenceNewsDelayMs
      return !isPhone(device) || !mayReturn
    }),
  )
}
