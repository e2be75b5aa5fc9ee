/** What each server publishes for a key, and why the key has its cluster state. */
import { keyFaultOf, reducerOf } from '../../model/channel.ts'
import { isHeld, type ClusterState } from '../../model/cluster-state.ts'
import type { EntityId } from '../../model/entity-id.ts'
import { isSome } from '../../model/reducer.ts'
import type { Version } from '../../model/registers.ts'
import { copyOf, refusalOf } from '../../model/value.ts'
import type { DescribedMember } from '../membership/member.ts'
import type { EntryView, Explanation } from '../views.ts'
import type { Inspected } from './inspected.ts'
import { speakerOf, statusOf } from './members.ts'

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
  if (server === undefined) {
    for (const [key, version] of state.retained()) {
      if (matches(key)) yield* retainedEntry(node, key, version)
    }
  }

  for (const member of node.memberlist.servers()) {
    const isWanted = server === undefined ? member.feed.isActive : isNamed(member, server)
    if (!isWanted) continue

    for (const found of member.feed.keys()) {
      if (found?.channel !== state.channel.name || !matches(found.key)) continue
      yield* publishedEntry(node, member, state, found.key)
    }
  }
}

export function explain(node: Inspected, state: ClusterState, key: string): Explanation {
  const newest = state.newest(key)
  const entries = node.memberlist
    .servers()
    .flatMap((member) => publishedEntry(node, member, state, key))
  const isPublished = entries.some(
    ({ entity, time }) => entity === newest?.entity && time === newest.time,
  )
  if (newest !== undefined && !isPublished) entries.push(...retainedEntry(node, key, newest))

  return {
    channel: state.channel.name,
    key,
    value: state.get(key),
    entries,
    rule: ruleOf(node, state, key),
    ...(newest !== undefined && { setBy: newest.entity }),
    ...expiryOf(node, state, key),
  }
}

/** When the value of a key expires, if it does. */
export function expiryOf(
  node: Inspected,
  state: ClusterState,
  key: string,
): Pick<EntryView, 'expiresAt'> {
  return endOf(node, state.newest(key))
}

/** The keys whose value one of these entities has set, and that no live feed has. */
export function keysOnlyOf(
  node: Inspected,
  state: ClusterState,
  entities: readonly EntityId[],
): string[] {
  const live = node.memberlist.live()
  const isReported = (key: string): boolean =>
    live.some(({ feed }) => (feed.get(state.channel.name, key)?.[0] ?? null) !== null)
  return [...state.keys()].filter(
    (key) => entities.includes(state.newest(key)?.entity ?? '') && !isReported(key),
  )
}

function ruleOf(node: Inspected, state: ClusterState, key: string): string {
  const used = state.entries(key)
  if (!isSome(used)) return 'No live server reports it.'

  const author = state.newest(key)?.entity
  if (author !== undefined) {
    const name = nameOf(node, author)
    return `${name} set it last. That counts until it is changed, also when the server has ended.`
  }

  const reducer = reducerOf(state.channel, key)
  return reducer.explain?.(used) ?? `The reducer "${reducer.name}" combines ${used.length} entries.`
}

function publishedEntry(
  node: Inspected,
  member: DescribedMember,
  state: ClusterState,
  key: string,
): EntryView[] {
  const { feed, description } = member
  const { channel } = state
  const newest = state.newest(key)
  const [value, time] = feed.get(channel.name, key) ?? []
  if (time === undefined || refusalOf(channel, value) !== undefined) return []
  if (keyFaultOf(channel, key) !== undefined) return []

  const counted =
    newest?.value !== null &&
    (feed.isActive || (newest?.entity === feed.entity && newest.time === time))
  const end = newest !== undefined && isHeld(feed, channel.name, key, newest) && endOf(node, newest)
  const status = statusOf(member, node.memberlist)
  return [
    {
      key,
      entity: feed.entity,
      name: description.name,
      value: copyOf(value),
      time,
      status,
      counted,
      ...end,
    },
  ]
}

/** A value that has outlived its server. */
function retainedEntry(node: Inspected, key: string, version: Version): EntryView[] {
  const { entity, value, time } = version
  if (value === null) return []

  const speaker = speakerOf(node.memberlist, entity)
  const status = speaker === undefined ? 'dead' : statusOf(speaker, node.memberlist)
  const name = nameOf(node, entity)
  return [
    {
      key,
      entity,
      name,
      value: copyOf(value),
      time,
      status,
      counted: true,
      ...endOf(node, version),
    },
  ]
}

function endOf({ lasting }: Inspected, version: Version | undefined): Pick<EntryView, 'expiresAt'> {
  if (version?.end === undefined || version.value === null) return {}
  return { expiresAt: lasting.wallMsOf(version.end) }
}

const nameOf = ({ memberlist }: Inspected, entity: EntityId): string =>
  memberlist.serversOf(entity)[0]?.description.name ?? entity

const isNamed = ({ description: { name, entity } }: DescribedMember, server: string): boolean =>
  [name, entity].some((label) => label.toLowerCase() === server.toLowerCase())
