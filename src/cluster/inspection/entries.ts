/** What each server publishes for a key, and why the key has its cluster state. */
import { isLasting, keyFaultOf, reducerOf } from '../../model/channel.ts'
import type { ClusterState } from '../../model/cluster-state.ts'
import type { EntityId } from '../../model/entity-id.ts'
import { messageOf } from '../../model/error.ts'
import { isSome } from '../../model/reducer.ts'
import { copyOf, refusalOf } from '../../model/value.ts'
import { isWrittenAs, type Value } from '../../model/crdt/version.ts'
import type { Feed } from '../feed/feed.ts'
import type { DescribedMember } from '../membership/member.ts'
import type { EntryView, Explanation } from '../views.ts'
import type { Inspected } from './inspected.ts'
import { speakerOf, statusOf } from './members.ts'

type ExpiryView = Pick<EntryView, 'expiresAt'>

export interface EntrySearch {
  readonly matches: (key: string) => boolean
  /** A name or an entity ID. Default: the servers whose entries the reducer uses. */
  readonly server?: string | undefined
}

export function* entriesOf(
  node: Inspected,
  state: ClusterState,
  { matches, server }: EntrySearch,
): Generator<EntryView> {
  const channel = state.channel.name
  const servers = node.memberlist
    .servers()
    .filter((member) => (server === undefined ? member.feed.isActive : isNamed(member, server)))

  if (server === undefined) {
    for (const key of state.keys()) {
      if (matches(key)) yield* retainedEntry(node, servers, channel, key)
    }
  }

  for (const member of servers) {
    for (const found of member.feed.keys()) {
      if (found?.channel === channel && matches(found.key)) {
        yield* publishedEntry(node, member, state, found.key)
      }
    }
  }
}

export function explain(node: Inspected, state: ClusterState, key: string): Explanation {
  const channel = state.channel.name
  const servers = node.memberlist.servers()
  const published = servers.flatMap((member) => publishedEntry(node, member, state, key))
  const setBy = node.lasting.winnerOf(channel, key)?.entity

  return {
    channel,
    key,
    value: copyOf(state.get(key)),
    entries: [...published, ...retainedEntry(node, servers, channel, key)],
    rule: ruleOf(node, state, key),
    ...(setBy !== undefined && { setBy }),
    ...expiryOf(node, state, key),
  }
}

/** When the value of a key expires, if this node knows that it does. */
export function expiryOf(node: Inspected, state: ClusterState, key: string): ExpiryView {
  const channel = state.channel.name
  if (isLasting(state.channel, key)) {
    // A value is shown until its timer has run, which can be a moment after its expiry.
    const winner = node.lasting.winnerOf(channel, key)
    const isShown = winner?.kind === 'value' && state.get(key) !== undefined
    return lastingExpiry(node, isShown ? winner : undefined)
  }

  const [first, ...others] = state.publishersOf(key)
  const isOnlyOwn = first === node.memberlist.self.feed && others.length === 0
  return isOnlyOwn ? ownExpiry(node, channel, key) : {}
}

/** The keys whose value one of these entities has set, and that no live feed has. */
export function keysOnlyOf(
  node: Inspected,
  state: ClusterState,
  entities: readonly EntityId[],
): string[] {
  const channel = state.channel.name
  const live = node.memberlist.live()
  const isReported = (key: string): boolean =>
    live.some(({ feed }) => (feed.get(channel, key)?.value ?? null) !== null)

  return [...state.keys()].filter((key) => {
    const author = node.lasting.valueOf(channel, key)?.entity
    return author !== undefined && entities.includes(author) && !isReported(key)
  })
}

function ruleOf(node: Inspected, state: ClusterState, key: string): string {
  const winner = node.lasting.valueOf(state.channel.name, key)
  if (winner !== undefined) {
    const name = nameOf(node, winner.entity)
    return `${name} set it last. It stays until it is changed, even if that server is down.`
  }

  const used = isLasting(state.channel, key) ? [] : state.entries(key)
  if (!isSome(used)) return 'No live server reports it.'

  try {
    const reducer = reducerOf(state.channel, key)
    return (
      reducer.explain?.(used) ?? `The reducer "${reducer.name}" combines ${used.length} entries.`
    )
  } catch (error) {
    return `The reducer throws "${messageOf(error)}".`
  }
}

function publishedEntry(
  node: Inspected,
  member: DescribedMember,
  { channel }: ClusterState,
  key: string,
): EntryView[] {
  const { feed, description } = member
  const entry = feed.get(channel.name, key)
  if (entry === undefined || refusalOf(channel, entry.value) !== undefined) return []
  if (keyFaultOf(channel, key) !== undefined) return []

  const view = {
    key,
    entity: feed.entity,
    name: description.name,
    value: copyOf(entry.value),
    time: entry.time,
    status: statusOf(member, node.memberlist),
  }
  if (!isLasting(channel, key)) {
    const expiry = member === node.memberlist.self ? ownExpiry(node, channel.name, key) : {}
    return [{ ...view, counted: feed.isActive, ...expiry }]
  }

  const winner = node.lasting.valueOf(channel.name, key)
  const isWinner = winner !== undefined && hasVersion(feed, channel.name, key, winner)
  return [{ ...view, counted: isWinner, ...(isWinner && lastingExpiry(node, winner)) }]
}

/** The value of a lasting key, if none of these servers has it in its feed. */
function retainedEntry(
  node: Inspected,
  servers: readonly DescribedMember[],
  channel: string,
  key: string,
): EntryView[] {
  const winner = node.lasting.valueOf(channel, key)
  if (winner === undefined || servers.some(({ feed }) => hasVersion(feed, channel, key, winner))) {
    return []
  }

  const { entity, value, time } = winner
  const speaker = speakerOf(node.memberlist, entity)
  const status = speaker === undefined ? 'dead' : statusOf(speaker, node.memberlist)
  const view = { key, entity, name: nameOf(node, entity), value: copyOf(value), time, status }
  return [{ ...view, counted: true, ...lastingExpiry(node, winner) }]
}

const hasVersion = (feed: Feed, channel: string, key: string, version: Value): boolean =>
  feed.entity === version.entity && isWrittenAs(version, feed.get(channel, key))

function lastingExpiry({ lasting }: Inspected, value: Value | undefined): ExpiryView {
  return value?.expiry === undefined
    ? {}
    : { expiresAt: lasting.expiryClock.wallMsOf(value.expiry) }
}

function ownExpiry({ author }: Inspected, channel: string, key: string): ExpiryView {
  const expiresAt = author.expiresAt({ channel, key })
  return expiresAt === undefined ? {} : { expiresAt }
}

const nameOf = ({ memberlist }: Inspected, entity: EntityId): string =>
  memberlist.serversOf(entity)[0]?.description.name ?? entity

const isNamed = ({ description: { name, entity } }: DescribedMember, server: string): boolean =>
  [name, entity].some((label) => label.toLowerCase() === server.toLowerCase())
