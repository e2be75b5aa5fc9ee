/**
 * The lasting values in a sync. A request has one checksum for each channel, and the response those
 * of the groups where it differs. A second request has the checksums of the buckets in the groups
 * that differ, and gets the content of the buckets that differ.
 */
import { isHeld } from '../../model/cluster-state.ts'
import { latestReducer, newestOf } from '../../model/reducer.ts'
import {
  fanOut,
  stampOf,
  versionOf,
  type Range,
  type Stamp,
  type Version,
} from '../../model/registers.ts'
import type { Work } from '../event-queue.ts'
import type { Feed } from '../feed/feed.ts'
import { LastingValues, type SyncRequest, type SyncResponse } from '../feed/messages.ts'
import { deletionsMax, type Lasting } from './lasting.ts'

type Item = ReturnType<typeof LastingValues.decode>[number]
type Groups = NonNullable<SyncResponse['groups']>
type Buckets = NonNullable<SyncRequest['buckets']>

/** A version in a response. Releases up to 0.4 send and read only the first three fields. */
interface Sent extends Pick<Version, 'entity' | 'value' | 'time'> {
  readonly stamp?: Stamp
  /**
   * The time to live that is left, which needs no common clock, and whether that is an estimate.
   */
  readonly end?: readonly [remainingMs: number, isEstimate: boolean]
}

/** The parts of a response. Each is encoded when it is sent. */
export interface Parts extends Iterable<Uint8Array> {
  readonly count: number
}

export interface LastingAnswer {
  readonly differs: boolean
  readonly groups: SyncResponse['groups']
  readonly parts: Parts
}

/** With the largest values a part has 1.2 MB. */
const valuesPerPart = 100

export const sumsOf = ({ registers }: Lasting): NonNullable<SyncRequest['sums']> =>
  [...registers].flatMap(([channel, { sum }]) => (sum === 0 ? [] : { channel, sum }))

/** The groups of the channels in which another node has other sums. */
export function groupsFor(lasting: Lasting, sums: NonNullable<SyncRequest['sums']>): Groups {
  for (const { channel } of sums) lasting.of(channel)
  return [...lasting.registers].flatMap(([channel, { sum, groups, mark }]) =>
    sum === (sums.find((theirs) => theirs.channel === channel)?.sum ?? 0)
      ? []
      : { channel, mark, sums: [...groups] },
  )
}

/** The buckets of the groups in which another node has other sums. */
export const bucketsFor = (lasting: Lasting, theirs: Groups): Buckets =>
  theirs.flatMap(({ channel, mark, sums }) => {
    const registers = lasting.of(channel)
    const groups = sums
      .slice(0, fanOut)
      .flatMap((sum, group) =>
        (registers?.groups[group] ?? sum) === sum
          ? []
          : { group, sums: registers!.bucketSums(group) },
      )
    return groups.length === 0 ? [] : { channel, mark, groups }
  })

/** What a node with these buckets may lack. A range has the empty key. */
export function partsFor(lasting: Lasting, buckets: Buckets): Parts {
  const lists = buckets.flatMap(({ channel, mark, groups }) => {
    const { versions = [], ranges = [] } =
      lasting.of(channel)?.delta(new Map(groups.map(({ group, sums }) => [group, sums])), mark) ??
      {}
    return [
      partsOf(versions, ([key, held]) =>
        held.map((version) => ({ channel, key, entry: JSON.stringify(sent(lasting, version)) })),
      ),
      partsOf(ranges, (range) => [{ channel, key: '', entry: JSON.stringify(range) }]),
    ]
  })
  return {
    count: lists.reduce((sum, { count }) => sum + count, 0),
    *[Symbol.iterator]() {
      for (const list of lists) yield* list
    },
  }
}

function sent({ clock }: Lasting, version: Version): Sent {
  const { entity, value, time, end } = version
  const left =
    end && ([Math.max(0, Math.ceil(end.at - clock.now())), end.latestAt !== undefined] as const)
  return { entity, value, time, stamp: stampOf(version), ...(left && { end: left }) }
}

const partsOf = <T>(all: readonly T[], itemsOf: (each: T) => Item[]): Parts => ({
  count: Math.ceil(all.length / valuesPerPart),
  *[Symbol.iterator]() {
    for (let first = 0; first < all.length; first += valuesPerPart)
      yield LastingValues.encode(all.slice(first, first + valuesPerPart).flatMap(itemsOf))
  },
})

/**
 * Merges a part, which can hold anything. `onNews` gets each version that has changed a key, or
 * undefined if a range has.
 */
export function learn(
  lasting: Lasting,
  part: Uint8Array,
  onNews: (version: Version | undefined) => void,
): Work {
  const items = LastingValues.decode(part).map(({ channel, key, entry }) => ({
    channel,
    key,
    item: JSON.parse(entry) as unknown,
  }))
  return (function* (): Work {
    for (const { channel, key, item } of items) {
      const { entity, value, time, stamp, end } = (item ?? {}) as Partial<Sent>
      if (isRange(item))
        for (const _ of lasting.retire(channel, [item[0], item[1], item[2]]))
          yield onNews(undefined)
      if (typeof entity !== 'string' || !Number.isFinite(time) || value === undefined) continue
      const stored = [value, time, ...(Array.isArray(stamp) ? stamp : [])]
      const version = versionOf(key, entity, stored, (ttlMs) =>
        lasting.endIn(Number(end?.[0]) || 0, ttlMs, end?.[1] === true),
      )
      if (lasting.merge(channel, key, version)) onNews(version)
      yield
    }
  })()
}

const isRange = (item: unknown): item is Range =>
  Array.isArray(item) &&
  typeof item[0] === 'string' &&
  Number.isFinite(item[1]) &&
  Number.isFinite(item[2]) &&
  item[1] <= item[2]

// Releases 0.3 and 0.4 compare one digest for each channel, and then send all values that are in no
// live feed.

type Digests = NonNullable<SyncRequest['lasting']>

/** So long they remember a deletion. */
const rememberedMs = 86_400_000

/**
 * The one version of a key that such a node has. It knows no expiry: a deletion just after the
 * value ends it there, and defeats no later write.
 */
function oldVersion(
  lasting: Lasting,
  channel: string,
  key: string,
  versions: readonly Version[],
  now: number,
): Version {
  const newest =
    versions.length === 1
      ? versions[0]!
      : (lasting.states.get(channel)?.refusals.choose(key, versions) ??
        newestOf(latestReducer(), versions))
  const { end, entity, time } = newest
  return end === undefined || now < (end.latestAt ?? end.at)
    ? newest
    : versionOf(key, entity, [null, time + 1], () => end)
}

/**
 * What such a node computes if it knows the same. It leaves the deletions out when it has too many.
 */
export function digestsOf(lasting: Lasting): Digests {
  const [now, forgottenMs] = [lasting.clock.now(), lasting.clock.wallMs() - rememberedMs]
  return [...lasting.registers].map(([channel, registers]) => {
    let [values, deletions, deletionCount] = [0, 0, 0]
    for (const [key, versions] of registers.entries()) {
      const { value, time, hash } = oldVersion(lasting, channel, key, versions, now)
      if (value !== null) values ^= hash
      else if (time >= forgottenMs)
        [deletions, deletionCount] = [deletions ^ hash, deletionCount + 1]
    }
    const hasDeletions = deletionCount < deletionsMax && registers.horizon < forgottenMs
    return { channel, digest: (values ^ (hasDeletions ? deletions : 0)) >>> 0 }
  })
}

/** The channels in which such a node has another digest. */
export function differingChannels(lasting: Lasting, theirs: Digests): string[] {
  for (const { channel } of theirs) lasting.of(channel)
  const ours = digestsOf(lasting)
  return theirs.flatMap(({ channel, digest }) =>
    ours.some((each) => each.channel === channel && each.digest !== digest) ? channel : [],
  )
}

export function oldPartsFor(
  lasting: Lasting,
  channels: readonly string[],
  active: readonly Feed[],
): Parts {
  const now = lasting.clock.now()
  const keys = channels.flatMap((channel) =>
    Array.from(lasting.of(channel)!.entries(), ([key, versions]) => ({ channel, key, versions })),
  )
  return partsOf(keys, ({ channel, key, versions }) => {
    const version = oldVersion(lasting, channel, key, versions, now)
    const { entity, value, time } = version
    const isInFeed = active.some(
      (feed) => feed.entity === entity && isHeld(feed, channel, key, version),
    )
    return isInFeed ? [] : [{ channel, key, entry: JSON.stringify({ entity, value, time }) }]
  })
}
