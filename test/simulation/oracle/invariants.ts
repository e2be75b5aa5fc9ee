/**
 * One function for each of the invariants 1 to 10 in `test/README.md`. It looks at one observation,
 * and yields what is wrong with it. Invariant 7 is measured by the history itself.
 */
import type { Entry } from '../../../src/model/reducer.ts'
import {
  callPrefix,
  entriesMax,
  entryOf,
  isLasting,
  isSame,
  reduce,
  textOf,
  type Publication,
  type Saved,
  type Server,
} from './server.ts'
import { foundMs, lastingMs, settledMs, staleMs, type World } from './world.ts'

/**
 * A connection outlasts a partition of this length. The last messages of a server wait in it, and
 * are news when it heals.
 */
const queuedMs = 3000
/**
 * A node that stood still gives the others 3.5 s to be heard again, and then 1.65 s to refute its
 * suspicion. That is so much longer.
 */
const recoveryMs = 500
/** With more changes than this in a moment, only the last value of each key must arrive. */
const backlogMax = 64

/** The viewer shows another entry of an entity. `last` is the one that it showed before. */
interface Shown {
  readonly kind: 'shown'
  readonly id: string
  readonly at: number
  readonly found: Publication
  readonly last: Publication | undefined
}

export type Observation = { readonly viewer: Server } & (
  | Shown
  | {
      readonly kind: 'unpublished'
      readonly id: string
      readonly entity: string
      readonly value: unknown
    }
  | {
      readonly kind: 'withdrawn'
      readonly id: string
      readonly at: number
      readonly before: Publication
    }
  /** `counted` are the entries that its reducer used. */
  | {
      readonly kind: 'changed'
      readonly id: string
      readonly after: unknown
      readonly counted: readonly Entry[]
    }
  | { readonly kind: 'changed-after-stop'; readonly id: string }
  | { readonly kind: 'lasting-changed'; readonly id: string }
  | { readonly kind: 'declared-dead'; readonly server: Server }
  /** It starts with this own entry on its disk. */
  | {
      readonly kind: 'restored'
      readonly id: string
      readonly saved: Saved
      readonly last: Publication
    }
  /** Its node has ended. */
  | { readonly kind: 'ended' }
  /** A look at all that it shows, some times a second. */
  | { readonly kind: 'sweep' }
  /** All nodes have had time to agree. */
  | { readonly kind: 'at-rest' }
)

type Problems = Generator<string>

export const invariants: Record<number, (world: World, seen: Observation) => Problems> = {
  1: nodesAgree,
  2: stateFollowsFromEntries,
  3: lastWriteWins,
  4: endedValuesNeverReturn,
  5: entriesOfTheDeadDisappear,
  6: entriesAreGenuine,
  8: writesArrive,
  9: healthyMembersStay,
  10: noLampFlickers,
}

function* nodesAgree({ running }: World, { kind, viewer }: Observation): Problems {
  if (kind !== 'at-rest') return
  for (const { key } of viewer.node.list('device_state', `${callPrefix}*`)) {
    yield `${key} is still there, and it was withdrawn`
  }

  // A server and the copy of its disk can start with one incarnation. Then the peer ID decides.
  const outranks = (a: Server, b: Server): boolean =>
    (a.incarnation - b.incarnation || Number(a.node.peer > b.node.peer)) > 0
  const counting = running.filter(
    (server) => !running.some((other) => other.entity === server.entity && outranks(other, server)),
  )

  for (const id of idsOf(running)) {
    const entries = counting.flatMap((server) => server.current(id) ?? []).map(entryOf)
    const expected = textOf(isLasting(id) ? running[0]!.get(id) : reduce(id, entries))
    const shown = textOf(viewer.get(id))
    if (shown !== expected) yield `${id} is ${shown} in place of ${expected}`
  }
}

function* stateFollowsFromEntries(world: World, seen: Observation): Problems {
  const { viewer } = seen
  if (seen.kind === 'changed-after-stop') yield `${seen.id} changed after the node had stopped`

  if (seen.kind === 'changed' && !isReduced(viewer, seen)) {
    const expected = reduce(seen.id, seen.counted)
    yield `${seen.id} is ${textOf(seen.after)}, and its entries give ${textOf(expected)}`
  }

  for (const [id, newest] of knownLastingTimes(world, seen)) {
    if (!showsLastingValue(world, viewer, id, newest)) {
      yield `${id} is ${textOf(viewer.get(id))}, and a newer value was known`
    }
  }
}

function* lastWriteWins(world: World, seen: Observation): Problems {
  if (seen.kind === 'restored' && !isSame(seen.saved, seen.last)) {
    yield `${seen.id} is ${textOf(seen.saved[0])} on disk, and that was not the last value`
  }
  if (seen.kind === 'shown' && isOvertaken(world, seen) && seen.found.life === seen.last?.life) {
    yield `${whatOf(seen)} came after the newer ${textOf(seen.last.value)}`
  }
}

function* endedValuesNeverReturn(world: World, seen: Observation): Problems {
  if (seen.kind !== 'shown') return
  const { found, last, at } = seen

  if (isOvertaken(world, seen) && found.life !== last?.life) {
    yield `${whatOf(seen)} came after ${textOf(last?.value)} of a later run`
  }
  if (Math.max(found.to, world.continuedAt) < at - staleMs) {
    yield `${whatOf(seen)} returned ${at - found.to} ms after its end`
  }
}

function* entriesOfTheDeadDisappear(world: World, { kind, viewer }: Observation): Problems {
  if (kind !== 'sweep') return

  for (const [id, cell] of viewer.shown) {
    for (const shown of cell.values()) {
      const isStale = world.now - knownToHaveEndedAt(world, viewer, id, shown) > staleMs
      if (isStale && world.rivals(shown.server).length === 0) {
        yield `${whatOf({ id, found: shown })} has ended, and is still shown`
      }
    }
  }
}

function* entriesAreGenuine(_: World, seen: Observation): Problems {
  if (seen.kind !== 'unpublished') return
  yield `${seen.id} is ${textOf(seen.value)} of ${seen.entity}, which never published that`
}

function* writesArrive(world: World, seen: Observation): Problems {
  if (seen.kind === 'sweep') yield* missingValues(world, seen.viewer)
  if (seen.kind === 'ended') yield* valuesNotOnDisk(seen.viewer)
  if (seen.kind !== 'shown') return

  const { viewer, id, at, found, last } = seen
  const next = found.server.published
    .get(id)!
    .find(({ number, value }) => number > (last?.number ?? Infinity) && value !== undefined)
  if (next !== undefined && next.number < found.number && isPromised(world, viewer, next, at)) {
    yield `${whatOf(seen)} came without ${textOf(next.value)} before it`
  }
}

function* healthyMembersStay(world: World, seen: Observation): Problems {
  if (seen.kind !== 'declared-dead') return
  const { viewer, server } = seen
  if (!server.isRunning || world.rivals(server).length > 0) return

  // The viewer itself may have been suspended: then the silence was its own, unless the server
  // restarted meanwhile.
  if (server.startedAt > viewer.suspendedAt && server.startedAt < viewer.continuedAt) return

  const { cutAt } = world.relation(viewer, server)
  const healthySince = Math.max(
    server.startedAt,
    server.continuedAt,
    viewer.startedAt,
    cutAt,
    world.lostAt('much'),
  )
  if (world.now - healthySince > foundMs) {
    yield `${server.name} was declared dead, and it is alive and reachable`
  }
}

function* noLampFlickers(world: World, seen: Observation): Problems {
  const { viewer } = seen
  if (seen.kind === 'shown' && seen.last !== undefined) {
    const counting = seen.last.server
    const isOlderTwin = seen.found.server.incarnation < counting.incarnation
    if (isOlderTwin && world.isSettled(viewer, counting, foundMs)) {
      yield `${whatOf(seen)} replaces that of ${counting.name}, which counts`
    }
  }
  if (seen.kind !== 'withdrawn') return

  const { id, at, before } = seen
  const { server } = before
  const wasWithdrawn = server.published
    .get(id)!
    .some(({ number, value }) => number > before.number && value === undefined)
  if (wasWithdrawn || server.current(id) === undefined || world.rivals(server).length > 0) return

  const isReturning =
    server.heldFor.includes(viewer) && (server.status === 'down' || at - server.startedAt < 1000)
  if (isReturning || world.isSettled(viewer, server, settledMs, 'much')) {
    yield `${id} of ${server.name} disappeared, and that server is alive and reachable`
  }
}

// What the invariants ask

const idsOf = (servers: readonly Server[]): Set<string> =>
  new Set(servers.flatMap(({ published }) => [...published.keys()]))

const whatOf = ({ id, found }: Pick<Shown, 'id' | 'found'>): string =>
  `${id} = ${textOf(found.value)} of ${found.server.name}`

/** Whether the viewer has shown a later value of the same server before. */
function isOvertaken({ continuedAt }: World, { found, last, at }: Shown): boolean {
  return found.server === last?.server && found.number < last.number && continuedAt < at - staleMs
}

/** During long work the entry of each server can be there before it is announced. */
function isReduced(
  viewer: Server,
  { id, after, counted }: Extract<Observation, { kind: 'changed' }>,
): boolean {
  const givesIt = (entries: readonly Entry[]): boolean =>
    textOf(reduce(id, entries)) === textOf(after)
  if (givesIt(counted)) return true

  const announced = [...(viewer.shown.get(id)?.values() ?? [])].map(entryOf)
  let mixtures: Entry[][] = [[]]
  for (const server of new Set([...counted, ...announced].map(({ entity }) => entity))) {
    const choices = [counted, announced].map((all) => all.filter(({ entity }) => entity === server))
    mixtures = mixtures.flatMap((mixture) => choices.map((choice) => [...mixture, ...choice]))
  }
  return mixtures.some(givesIt)
}

/** The lasting keys to look at, each with the time of a write that the viewer must have. */
function* knownLastingTimes(
  world: World,
  seen: Observation,
): Generator<[id: string, time: number]> {
  if (seen.kind === 'lasting-changed') yield [seen.id, -Infinity]

  if (seen.kind === 'sweep') {
    for (const server of world.servers) {
      if (!world.isSettled(seen.viewer, server, lastingMs)) continue
      for (const [id, { time, since }] of server.lasting) {
        if (since < world.now - lastingMs) yield [id, time]
      }
    }
  }

  if (seen.kind === 'at-rest') {
    for (const id of [...idsOf(world.running)].filter(isLasting)) {
      yield [
        id,
        Math.max(...world.running.map(({ lasting }) => lasting.get(id)?.time ?? -Infinity)),
      ]
    }
  }
}

/**
 * Whether the value of the viewer is neither older than one that it showed, nor than `newest`. It
 * records the value, for the next look.
 */
function showsLastingValue(world: World, viewer: Server, id: string, newest: number): boolean {
  const shown = viewer.get(id)
  const known = viewer.lasting.get(id)
  if (shown === undefined && known === undefined && newest === -Infinity) return true
  const text = textOf(shown)
  if (text === known?.text && newest <= known.time) return true

  const knownTime = known?.time ?? -Infinity
  const matches = (world.lasting.get(id) ?? []).filter(
    ({ value, time }) => time >= Math.max(newest, knownTime) && textOf(value) === text,
  )
  if (matches.length === 0) return false

  const time = Math.min(...matches.map((match) => match.time))
  if (time > knownTime && !matches.some(({ isDoubtful }) => isDoubtful)) {
    viewer.lasting.set(id, { text, time, since: world.now })
  }
  return true
}

/** From when on the viewer can know that a value has ended, or that its server is gone. */
function knownToHaveEndedAt(world: World, viewer: Server, id: string, shown: Publication): number {
  const { server, value, time } = shown
  const { isReachable, since } = world.relation(viewer, server)
  const ableAt = Math.max(world.continuedAt, viewer.continuedAt + recoveryMs, since)

  if (isReachable) {
    // After a return to a snapshot a server can publish a value with the same time again. A node
    // that missed the gap sees no change.
    const latest = (): Publication =>
      server.published.get(id)!.findLast((each) => isSame([value, time], each))!
    const { to } = shown.to === Infinity ? shown : latest()
    return Math.max(ableAt, to, world.lostAt('any'))
  }

  // A node that starts learns from its neighbours how long a server has been silent. Its time runs
  // from when they lost it.
  const lostAt =
    since < viewer.startedAt
      ? world.servers.map((other) => world.relation(other, server).since)
      : []
  const silentAt = Math.max(server.endedAt, server.suspendedAt)
  const heardAt =
    world.healsAt.findLast((at) => at > silentAt && at < silentAt + queuedMs) ?? silentAt
  return Math.max(
    ableAt,
    server.heldUntil,
    heardAt,
    Math.min(viewer.startedAt, Math.max(...lostAt)),
  )
}

function* missingValues(world: World, viewer: Server): Problems {
  for (const server of world.servers) {
    // A slow machine goes through the names of calls up to three times: to drop them, to replace
    // them, and to count the feed again.
    const workMs = server.burstsAt.length > 0 ? 3 * entriesMax * viewer.virtual.workMs : 0
    const isDue =
      world.rivals(server).length === 0 && world.isSettled(viewer, server, settledMs + workMs)

    for (const id of isDue ? server.published.keys() : []) {
      const current = isLasting(id) ? undefined : server.current(id)
      if (current === undefined || current.from >= world.now - settledMs) continue

      const shown = viewer.shown.get(id)?.get(server.entity)
      if (shown === undefined || !isSame([shown.value, shown.time], current)) {
        yield `${whatOf({ id, found: current })} is missing, and it shows ${textOf(shown?.value)}`
      }
    }
  }
}

function* valuesNotOnDisk(server: Server): Problems {
  for (const [id, list] of server.published) {
    const last = list.at(-1)!
    const isPersistent = id.includes(' Custom:') && !isLasting(id)
    if (isPersistent && last.to === Infinity && !isSame(server.saved(id), last)) {
      yield `${whatOf({ id, found: last })} was acknowledged, and is not on disk`
    }
  }
}

/**
 * Whether the viewer must have shown this value. With more changes at the same moment, only the
 * last value of each key is promised.
 */
function isPromised(
  world: World,
  viewer: Server,
  { server, from }: Publication,
  at: number,
): boolean {
  const isNear = (time: number): boolean => Math.abs(time - from) < 100
  const near = [...server.published.values()].flat().filter((each) => isNear(each.from))
  if (near.length > backlogMax || server.burstsAt.some(isNear)) return false

  const hasRivals = world.rivals(server, from - foundMs).length > 0
  return !hasRivals && world.isSettled(viewer, server, settledMs + at - from)
}
