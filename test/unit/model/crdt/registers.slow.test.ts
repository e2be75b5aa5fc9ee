/** The merge of lasting values, against a model that forgets nothing. A failure names its seed. */
import { entityIdOf, seededRandom } from 'lampfield/testing'
import { expect, test } from 'vitest'
import { fanOut, type Delta } from '../../../../src/model/crdt/buckets.ts'
import { Registers } from '../../../../src/model/crdt/registers.ts'
import {
  digitsOf,
  versionOf,
  writtenOf,
  type Dot,
  type Version,
} from '../../../../src/model/crdt/version.ts'

const keys = ['a', 'b', 'c', 'd']
type Write = readonly [key: string, version: Version]

/** The value null makes a deletion. A write of an earlier release has no dot. */
function written(key: string, entity: string, value: unknown, time: number, dot?: Dot): Version {
  const stamp = dot && { ...dot, ttl: undefined, isBound: false }
  return versionOf(key, entity, { value, time, stamp }, () => expect.unreachable())
}

/** What `to` lacks of `from`, as a sync finds it. */
function deltaOf(from: Registers, to = new Registers()): Delta {
  const groups = Array.from({ length: fanOut }, (_, group) => group).filter(
    (group) => from.buckets.groupSums[group] !== to.buckets.groupSums[group],
  )
  return from.buckets.delta(
    new Map(groups.map((group) => [group, to.buckets.bucketSums(group)])),
    from.buckets.mark,
  )
}

function merge(to: Registers, { versions, ranges }: Delta): Registers {
  for (const [key, held] of versions) for (const version of held) to.add(key, version)
  for (const range of ranges) Array.from(to.retire(range))
  return to
}

const join = (...states: readonly Registers[]): Registers =>
  states.reduce((all, each) => merge(all, deltaOf(each, all)), new Registers())
const textsOf = (versions: readonly Version[]): string[] =>
  versions.map((version) => `${version.time} ${String(writtenOf(version).value)}`).sort()
const valuesOf = (state: Registers): string[][] => keys.map((key) => textsOf(state.get(key)))
const contentOf = (state: Registers): unknown => [
  valuesOf(state),
  deltaOf(state)
    .ranges.map((range) => JSON.stringify(range))
    .sort(),
  state.buckets.sum,
]

/**
 * The model: of all writes ever heard of, the different values with the highest time. A deletion
 * loses a tie.
 */
function newestOf(heard: ReadonlySet<Write>, key: string): string[] {
  const all = [...heard].flatMap(([written, version]) => (written === key ? version : []))
  const last = all.filter(({ time }) => time === Math.max(...all.map((each) => each.time)))
  const values = last.filter(({ kind }) => kind === 'value')
  return [...new Set(textsOf(values.length > 0 ? values : last))]
}

/** Three replicas write with wrong clocks, merge, and lose their disks. */
function history(seed: number, { forgets = false, hasOldNodes = false } = {}) {
  const random = seededRandom(seed)
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)]!
  const start = (number: number, run: number) => {
    const entity = entityIdOf(number)
    // `lost` has the versions that it has seen lose, or has been told so of.
    return {
      entity,
      writer: `${digitsOf(entity)}${run}`,
      serial: 0,
      state: new Registers(),
      heard: new Set<Write>(),
      lost: new Set<Version>(),
    }
  }
  const replicas = [1, 2, 3].map((number) => start(number, 0))
  for (let step = 1; step <= 60; step += 1) {
    const [index, other, key, action] = [
      Math.floor(3 * random()),
      pick(replicas),
      pick(keys),
      random(),
    ]
    const replica = replicas[index]!
    const { state, heard, lost } = replica
    const before = [state, ...(action >= 0.6 && action < 0.9 ? [other.state] : [])].flatMap(
      (each) => keys.flatMap((name) => each.get(name)),
    )
    if (action < 0.6) {
      const value = pick([null, null, 'x', 'y', `v${step}`])
      const time = Math.max(state.horizon + 1, Math.floor(step / 4 + 6 * random()))
      const isOld = hasOldNodes && random() < 0.3
      if (!isOld && value !== null) replica.serial += 1
      const dot = { writer: replica.writer, serial: value === null ? 0 : replica.serial }
      const version = written(key, replica.entity, value, time, isOld ? undefined : dot)
      heard.add([key, version])
      before.push(version)
      state.add(key, version)
    } else if (action < 0.9) {
      merge(state, deltaOf(other.state, state))
      for (const write of other.heard) heard.add(write)
      for (const version of other.lost) lost.add(version)
    } else if (action < 0.93) replicas[index] = start(index + 1, step)
    else if (forgets) {
      merge(state, { versions: [], ranges: [state.surplus(pick([0, 1])) ?? []].flat() })
    }
    const held = keys.flatMap((name) => state.get(name))
    for (const version of before) {
      if (version.kind === 'value' && !held.includes(version)) lost.add(version)
    }
  }
  return replicas
}

const seeds = Array.from({ length: 300 }, (_, index) => index + 1)

test.for([false, true])(
  'each replica has what a model has that forgets nothing (with earlier releases: %s)',
  (hasOldNodes) => {
    for (const seed of seeds) {
      for (const { state, heard } of history(seed, { hasOldNodes })) {
        expect(valuesOf(state), `seed ${seed}`).toEqual(keys.map((key) => newestOf(heard, key)))
      }
    }
  },
)

test('the merge is commutative, idempotent and associative', () => {
  for (const seed of seeds) {
    const [a, b, c] = history(seed).map(({ state }) => state) as [Registers, Registers, Registers]
    expect(contentOf(join(a, b)), `seed ${seed}`).toEqual(contentOf(join(b, a)))
    expect(contentOf(merge(join(a), deltaOf(a))), `seed ${seed}`).toEqual(contentOf(a))
    expect(contentOf(join(join(a, b), c)), `seed ${seed}`).toEqual(contentOf(join(a, join(b, c))))
  }
})

test('invariants 12 and 13: with forgotten deletions it differs only by older writes that were never seen to lose', () => {
  let differences = 0
  for (const seed of seeds) {
    const replicas = history(seed, { forgets: true })
    for (const { state, heard, lost } of replicas) {
      for (const key of keys) {
        const [held, newest] = [state.get(key), newestOf(heard, key)]
        expect(
          held.filter((version) => lost.has(version)),
          `seed ${seed}`,
        ).toEqual([])
        if (textsOf(held).join() === newest.join()) continue
        const [time, value] = newest[0]!.split(' ')
        expect([value, Number(time) <= state.horizon], `seed ${seed}`).toEqual(['null', true])
        differences += held.length
      }
    }
    // In any order, two rounds of syncs make all replicas equal.
    const states = replicas.map(({ state }) => state)
    expect(contentOf(join(states[0]!, states[1]!)), `seed ${seed}`).toEqual(
      contentOf(join(states[1]!, states[0]!)),
    )
    for (let round = 0; round < 2; round += 1) {
      for (const to of states) for (const from of states) merge(to, deltaOf(from, to))
    }
    expect(states.map(contentOf), `seed ${seed}`).toEqual(states.map(() => contentOf(states[0]!)))
  }
  expect(differences).toBeGreaterThan(0)
})

test('a retired version comes with the one that replaced it, also if that happens between the two requests of a sync', () => {
  const write = (state: Registers, key: string, serial: number): boolean =>
    state.add(key, written(key, entityIdOf(1), 'x', serial, { writer: 'writer', serial }))
  const from = new Registers()
  for (const [serial, key] of ['a', 'b'].entries()) write(from, key, serial + 1)
  const to = join(from)
  write(from, 'a', 3)
  const { mark } = from.buckets
  const groups = [...from.buckets.groupSums.keys()].filter(
    (group) => from.buckets.groupSums[group] !== to.buckets.groupSums[group],
  )
  write(from, 'b', 4)
  merge(
    to,
    from.buckets.delta(new Map(groups.map((group) => [group, to.buckets.bucketSums(group)])), mark),
  )
  expect(contentOf(to)).toEqual(contentOf(from))
})
