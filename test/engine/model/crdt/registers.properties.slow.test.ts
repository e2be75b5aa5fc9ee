/**
 * Property tests for the CRDT that stores lasting values. They check the merge laws, and compare
 * the CRDT with a reference model that remembers every write.
 */
import { entityIdOf } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { fanOut, type Delta } from '../../../../src/engine/model/crdt/merkle-tree.ts'
import { Registers } from '../../../../src/engine/model/crdt/registers.ts'
import {
  entityDigitsOf,
  createVersion,
  toWrittenEntry,
  type Dot,
  type Version,
} from '../../../../src/engine/model/crdt/version.ts'
import { sizeAtLevel } from '../../../support/level.ts'
import { fc, type ValueOf } from '../../../support/properties.ts'

const keys = ['a', 'b', 'c', 'd']
type Write = readonly [key: string, version: Version]

/**
 * Creates a version of a key. A `null` value creates a tombstone. Omitting `dot` imitates a write
 * by an earlier release.
 */
function createTestVersion(
  key: string,
  entity: string,
  value: unknown,
  time: number,
  dot?: Dot,
): Version {
  const metadata = dot && { ...dot, ttl: undefined, isBound: false }
  return createVersion(key, entity, { value, time, metadata }, () => expect.unreachable())
}

/**
 * Returns the delta that `to` is missing from `from`, found by comparing their Merkle trees as a
 * sync does.
 */
function deltaOf(from: Registers, to = new Registers()): Delta {
  const groups = Array.from({ length: fanOut }, (_, group) => group).filter(
    (group) => from.merkleTree.groupChecksums[group] !== to.merkleTree.groupChecksums[group],
  )
  return from.merkleTree.delta(
    new Map(groups.map((group) => [group, to.merkleTree.bucketChecksums(group)])),
    from.merkleTree.lastChangeNumber,
  )
}

function merge(to: Registers, { versions, ranges }: Delta): Registers {
  for (const [key, keyVersions] of versions) for (const version of keyVersions) to.add(key, version)
  for (const range of ranges) Array.from(to.supersedeRange(range))
  return to
}

const join = (...states: readonly Registers[]): Registers =>
  states.reduce((all, state) => merge(all, deltaOf(state, all)), new Registers())
const formatVersions = (versions: readonly Version[]): string[] =>
  versions.map((version) => `${version.time} ${String(toWrittenEntry(version).value)}`).sort()
const valuesOf = (state: Registers): string[][] => keys.map((key) => formatVersions(state.get(key)))
const contentOf = (state: Registers): unknown => [
  valuesOf(state),
  deltaOf(state)
    .ranges.map((range) => JSON.stringify(range))
    .sort(),
  state.merkleTree.rootChecksum,
]

/**
 * The reference model: returns the distinct values with the highest timestamp among all known
 * writes to the key. A deletion loses a tie with a value.
 */
function expectedWinners(knownWrites: ReadonlySet<Write>, key: string): string[] {
  const all = [...knownWrites].flatMap(([writtenKey, version]) =>
    writtenKey === key ? version : [],
  )
  const last = all.filter(({ time }) => time === Math.max(...all.map((other) => other.time)))
  const values = last.filter(({ kind }) => kind === 'value')
  return [...new Set(formatVersions(values.length > 0 ? values : last))]
}

const replicaIndex = fc.nat(2)
const anyWrite = fc.record({
  kind: fc.constant('write'),
  at: replicaIndex,
  key: fc.constantFrom(...keys),
  value: fc.oneof(fc.constant(null), fc.constantFrom('x', 'y'), fc.nat(99).map(String)),
  clockAhead: fc.nat(6),
  isOfEarlierRelease: fc.boolean(),
})
const anyStep = fc.oneof(
  { weight: 20, arbitrary: anyWrite },
  {
    weight: 10,
    arbitrary: fc.record({ kind: fc.constant('sync'), at: replicaIndex, from: replicaIndex }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('prune'), at: replicaIndex, keep: fc.nat(1) }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('lose disk'), at: replicaIndex }) },
)

class Replica {
  readonly state = new Registers()
  /** Every write that this replica has made or learned of through a sync. */
  readonly knownWrites = new Set<Write>()
  /**
   * The versions that this replica knows to be superseded, from its own merges or from another
   * replica.
   */
  readonly superseded = new Set<Version>()
  readonly #entity: string
  readonly #writer: string
  #serial = 0

  constructor(index: number, incarnation: number) {
    this.#entity = entityIdOf(index + 1)
    this.#writer = `${entityDigitsOf(this.#entity)}${incarnation}`
  }

  write(
    { key, value, clockAhead, isOfEarlierRelease }: ValueOf<typeof anyWrite>,
    now: number,
  ): void {
    if (!isOfEarlierRelease && value !== null) this.#serial += 1
    const dot = { writer: this.#writer, serial: value === null ? 0 : this.#serial }
    const time = Math.max(this.state.tombstoneHorizon + 1, now + clockAhead)
    const version = createTestVersion(
      key,
      this.#entity,
      value,
      time,
      isOfEarlierRelease ? undefined : dot,
    )

    this.knownWrites.add([key, version])
    this.#merge({ versions: [[key, [version]]], ranges: [] }, [version])
  }

  syncFrom(other: Replica): void {
    for (const write of other.knownWrites) this.knownWrites.add(write)
    for (const version of other.superseded) this.superseded.add(version)
    this.#merge(deltaOf(other.state, this.state), other.#versions())
  }

  pruneTombstones(keep: number): void {
    this.#merge(
      { versions: [], ranges: [this.state.excessTombstoneRange(keep, Infinity) ?? []].flat() },
      [],
    )
  }

  #merge(delta: Delta, offered: readonly Version[]): void {
    const candidates = [...this.#versions(), ...offered]
    merge(this.state, delta)

    const winners = this.#versions()
    for (const version of candidates) {
      if (version.kind === 'value' && !winners.includes(version)) this.superseded.add(version)
    }
  }

  #versions(): Version[] {
    return keys.flatMap((key) => this.state.get(key))
  }
}

type ThreeReplicas = [Replica, Replica, Replica]

/**
 * Runs `check` on three replicas after each of 300 random histories of writes with skewed clocks,
 * syncs and lost disks.
 */
async function afterAnyHistory(
  check: (...replicas: ThreeReplicas) => void,
  { prunes = false, hasEarlierReleases = false } = {},
): Promise<void> {
  const property = fc.property(fc.array(anyStep, { maxLength: 120, size: 'max' }), (steps) => {
    const replicas = [0, 1, 2].map((index) => new Replica(index, 0)) as ThreeReplicas

    for (const [number, step] of steps.entries()) {
      const replica = replicas[step.at]!
      switch (step.kind) {
        case 'write': {
          const isOfEarlierRelease = hasEarlierReleases && step.isOfEarlierRelease
          replica.write({ ...step, isOfEarlierRelease }, Math.floor(number / 4))
          break
        }
        case 'sync':
          replica.syncFrom(replicas[step.from]!)
          break
        case 'prune':
          if (prunes) replica.pruneTombstones(step.keep)
          break
        case 'lose disk':
          replicas[step.at] = new Replica(step.at, number + 1)
      }
    }
    check(...replicas)
  })
  await fc.assert(property, { numRuns: sizeAtLevel({ gate: 100, full: 300 }) })
}

function expectCommutative({ state: a }: Replica, { state: b }: Replica): void {
  expect(contentOf(join(a, b))).toEqual(contentOf(join(b, a)))
}

describe('the merge of registers', () => {
  test('is commutative', async () => {
    await afterAnyHistory(expectCommutative)
  })

  test('is associative', async () => {
    await afterAnyHistory(({ state: a }, { state: b }, { state: c }) => {
      expect(contentOf(join(join(a, b), c))).toEqual(contentOf(join(a, join(b, c))))
    })
  })

  test('is idempotent', async () => {
    await afterAnyHistory(({ state }) => {
      expect(contentOf(merge(join(state), deltaOf(state)))).toEqual(contentOf(state))
    })
  })

  test.for([false, true])(
    'keeps the newest writes (with earlier releases: %s)',
    async (hasEarlierReleases) => {
      const check = (...replicas: ThreeReplicas): void => {
        for (const { state, knownWrites } of replicas) {
          expect(valuesOf(state)).toEqual(keys.map((key) => expectedWinners(knownWrites, key)))
        }
      }
      await afterAnyHistory(check, { hasEarlierReleases })
    },
  )

  test('transfers a superseded dot together with its replacement, even one written during the sync', () => {
    const write = (state: Registers, key: string, serial: number): boolean =>
      state.add(
        key,
        createTestVersion(key, entityIdOf(1), 'x', serial, { writer: 'writer', serial }),
      )
    const from = new Registers()
    for (const [serial, key] of ['a', 'b'].entries()) write(from, key, serial + 1)
    const to = join(from)
    write(from, 'a', 3)
    const { lastChangeNumber } = from.merkleTree
    const groups = [...from.merkleTree.groupChecksums.keys()].filter(
      (group) => from.merkleTree.groupChecksums[group] !== to.merkleTree.groupChecksums[group],
    )
    write(from, 'b', 4)
    merge(
      to,
      from.merkleTree.delta(
        new Map(groups.map((group) => [group, to.merkleTree.bucketChecksums(group)])),
        lastChangeNumber,
      ),
    )
    expect(contentOf(to)).toEqual(contentOf(from))
  })
})

describe('the merge of registers whose tombstones are pruned', () => {
  const afterPruning = (check: (...replicas: ThreeReplicas) => void) =>
    afterAnyHistory(check, { prunes: true })

  test('is commutative', async () => {
    await afterPruning(expectCommutative)
  })

  test('converges after two rounds of syncs', async () => {
    await afterPruning((...replicas) => {
      for (const to of [...replicas, ...replicas]) {
        for (const from of replicas) to.syncFrom(from)
      }

      const [first, ...others] = replicas.map(({ state }) => contentOf(state))
      expect(others).toEqual([first, first])
    })
  })

  test('never restores a value that is known to be superseded (invariant 12)', async () => {
    await afterPruning((...replicas) => {
      for (const { state, superseded } of replicas) {
        const storedVersions = keys.flatMap((key) => state.get(key))
        expect(storedVersions.filter((version) => superseded.has(version))).toEqual([])
      }
    })
  })

  test('keeps the newest write, unless that is a pruned tombstone (invariant 13)', async () => {
    let olderWrites = 0
    await afterPruning((...replicas) => {
      for (const { state, knownWrites } of replicas) {
        for (const key of keys) {
          const newest = expectedWinners(knownWrites, key)
          if (formatVersions(state.get(key)).join() === newest.join()) continue

          const [time, value] = newest[0]!.split(' ')
          expect(value).toBe('null')
          expect(Number(time)).toBeLessThanOrEqual(state.tombstoneHorizon)
          olderWrites += state.get(key).length
        }
      }
    })

    expect(olderWrites, 'the histories must reach this case').toBeGreaterThan(0)
  })
})
