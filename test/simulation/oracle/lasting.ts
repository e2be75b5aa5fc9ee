/**
 * The oracle of lasting values, with one method for each of the invariants 1, 12, 13 and 16. It
 * judges only today's nodes: earlier releases take part, with their own faults.
 */
import { AssertionError } from 'node:assert'
import type { ChangeEvent, CheckReport, Node } from 'lampfield'
import type { VirtualCluster, VirtualServer } from 'lampfield/testing'
import type { Release } from '../../support/releases.ts'
import { partsOf } from './server.ts'

export const ids = ['shared_db a/1', 'shared_db a/2', 'shared_db a/3', 'notes n/1', 'notes n/2']

/**
 * Within this time connected servers know the same: a dial, a regular sync, and its way through a
 * relay.
 */
export const settleMs = 12_000

export interface Write {
  readonly id: string
  /** Undefined for a deletion. Each value is written once. */
  readonly value: string | undefined
  readonly time: number
  readonly at: number
  readonly node: Node
  /** What its server showed before. */
  readonly victim: Write | undefined
  readonly ttlMs?: number | undefined
  readonly binding?: AbortController | undefined
  /** Its true end, if all clocks were right when it was written. */
  readonly expiresAt?: number | undefined
  /** Its server was alone, with a clock that was behind. So its expiry time is too early. */
  readonly isMisdated: boolean
}

export interface Host {
  readonly server: VirtualServer
  isRunning: boolean
  /** Undefined for today's. */
  release: Release | undefined
  /** The writes that it has heard of for certain. */
  knows: Set<Write>
  backup?: { readonly disk: Map<string, unknown>; readonly knows: readonly Write[] }
}

type Observation = { readonly viewer: Host; readonly id: string } & (
  | { readonly kind: 'written'; readonly write: Write }
  /** `hadLeft` says that the node has shown the new value before, and then another one. */
  | {
      readonly kind: 'changed'
      readonly was: Write | undefined
      readonly is: Write | undefined
      readonly hadLeft: boolean
      readonly hasComeFromOthers: boolean
    }
  | { readonly kind: 'step'; readonly shown: Write | undefined }
  /** `known` are the writes of the key that some running server had heard of. */
  | {
      readonly kind: 'at-rest'
      readonly shown: Write | undefined
      readonly known: readonly Write[]
    }
  /** All lifetimes are over, and all signals aborted. */
  | { readonly kind: 'end'; readonly shown: Write | undefined }
)

type Problems = Generator<string>

const ends = ({ value, ttlMs, binding }: Write): boolean =>
  value === undefined || ttlMs !== undefined || binding !== undefined

export class LastingOracle {
  readonly writes: Write[] = []
  readonly #faults: AssertionError[] = []
  /** The writes that all running nodes have had at some time, also a relay. */
  readonly #spread = new Set<Write>()
  readonly #damaged = new Set<Write>()
  #clockSetAt = -Infinity
  /** When a node last started or continued. */
  #returnedAt = -Infinity

  constructor(
    readonly clock: VirtualCluster['clock'],
    readonly hosts: readonly Host[],
    readonly limits: { readonly forgetsDeletions: boolean },
    readonly log: (...what: readonly unknown[]) => void,
  ) {}

  shownBy({ server }: Host, id: string): Write | undefined {
    return this.#writeOf(server.node.get(...partsOf(id)))
  }

  /** The writes with a signal whose nodes still run. */
  boundWrites(): Write[] {
    return this.writes.filter((write) => write.binding !== undefined && this.#hasAuthor(write))
  }

  // Inputs

  watch(viewer: Host, node: Node): void {
    const left = new Set<unknown>()
    const onChange = ({ channel, key, before, after }: ChangeEvent): void => {
      const id = `${channel} ${key}`
      if (!ids.includes(id)) return
      this.log(viewer.server.name, 'shows', id, after)
      const hadLeft = after !== undefined && left.has(after)
      left.add(before)
      const hasComeFromOthers = node.status === 'running'

      // A write of this very step is not in the list yet.
      queueMicrotask(() => {
        const [was, is] = [this.#writeOf(before), this.#writeOf(after)]
        this.#judge({ kind: 'changed', viewer, id, was, is, hadLeft, hasComeFromOthers })
      })
    }
    node.addEventListener('change', ({ detail }) => onChange(detail))
  }

  onWrite(author: Host, made: Omit<Write, 'at' | 'expiresAt' | 'isMisdated'>): void {
    const at = this.clock.now()
    const hasTrueEnd =
      made.ttlMs !== undefined && this.#areClocksRight && author.release === undefined
    const isMisdated = author.server.clockOffsetMs < 0 && made.node.stats()['connections'] === 0
    const write = { ...made, at, expiresAt: hasTrueEnd ? at + made.ttlMs : undefined, isMisdated }
    this.writes.push(write)
    this.#judge({ kind: 'written', viewer: author, id: write.id, write })
    author.knows.add(write)
  }

  /** A disk has lost the record of this value. */
  onDamage(value: unknown): void {
    const write = this.#writeOf(value)
    if (write !== undefined) this.#damaged.add(write)
  }

  onClockSet(): void {
    this.#clockSetAt = this.clock.now()
  }

  onReturn(): void {
    this.#returnedAt = this.clock.now()
  }

  // Checks. Each throws the first fault so far.

  checkStep(): void {
    this.#judgeAll((seen) => ({ ...seen, kind: 'step' }))
  }

  checkAtRest(): void {
    const all = this.#running.flatMap(({ knows }) => [...knows])
    for (const host of this.#running) host.knows = new Set(all)
    for (const write of all) this.#spread.add(write)
    this.#judgeAll((seen) => ({
      ...seen,
      kind: 'at-rest',
      known: all.filter(({ id }) => id === seen.id),
    }))
  }

  checkEnd({ members }: CheckReport): void {
    for (const { name, verdict, findings } of members) {
      if (verdict === 'differs') this.#fail(1, `${name} differs: ${findings.join()}`)
    }
    this.#judgeAll((seen) => ({ ...seen, kind: 'end' }))
  }

  // Invariants

  *#nodesAgree(seen: Observation): Problems {
    if (seen.kind !== 'at-rest') return
    const other = this.#running.find(({ release }) => release === undefined)!
    const theirs = this.shownBy(other, seen.id)
    if (theirs === seen.shown) return

    // Nodes hide a value at the same time only if their clocks are right.
    const isDue = (write: Write | undefined): boolean =>
      write?.ttlMs !== undefined && (!this.#areClocksRight || this.#isEnding(write))
    if (!isDue(theirs) && !isDue(seen.shown)) {
      yield `shows ${seen.shown?.value}, and ${other.server.name} shows ${theirs?.value}`
    }
  }

  *#endedValuesNeverReturn(seen: Observation): Problems {
    // A value that a wrong clock has hidden is shown again for the rest of its time.
    if (seen.kind === 'changed' && seen.hadLeft && seen.is?.ttlMs === undefined) {
      yield `shows ${seen.is?.value} again`
    }
    if (seen.kind === 'changed' && seen.hasComeFromOthers && this.#hasLostEverywhere(seen)) {
      yield `shows ${seen.is?.value}, which the others know to have lost`
    }
    if (!('shown' in seen) || seen.shown === undefined) return
    const { shown } = seen

    if (seen.kind === 'end' && ends(shown)) yield `shows ${shown.value}, which has ended`

    // Whatever the clocks say, a node shows a value no longer than its time to live.
    const latestEndAt = Math.max(shown.at, this.#returnedAt) + (shown.ttlMs ?? Infinity)
    if (this.clock.now() > latestEndAt + 1000) yield `shows ${shown.value} for too long`

    if (seen.kind !== 'at-rest') return
    if (seen.known.some(({ victim }) => victim === shown)) {
      yield `shows ${shown.value}, which was replaced or deleted`
    }
    // Only a deletion that is forgotten lets an older write through, which its server never saw.
    const isOlder = shown.time < (newestOf(seen.known)?.time ?? -Infinity)
    if (isOlder && !this.limits.forgetsDeletions) {
      yield `shows ${shown.value}, and a later write is known`
    }
  }

  *#onlyLaterWritesReplace(seen: Observation): Problems {
    const { viewer, id } = seen
    const ofKey = this.writes.filter((write) => write.id === id)
    // A write whose only record is damaged has still replaced the earlier ones.
    const empties = (later: Write, earlier: Write): boolean =>
      ends(later) || (later !== earlier && this.#damaged.has(later))

    if (seen.kind === 'written') {
      const isLater = (known: Write): boolean =>
        known.id === id && known.time >= seen.write.time && known.time < Infinity
      if ([...viewer.knows].some(isLater)) {
        yield 'writes with an earlier time than a write that it knows'
      }
    }

    if (seen.kind === 'changed' && seen.was !== undefined && seen.is === undefined) {
      const { was } = seen
      const hasEnded = ofKey.some((write) => write.time >= was.time && empties(write, was))
      if (!hasEnded) yield `lost ${was.value}, which no server has deleted`
    }

    const newest = seen.kind === 'at-rest' ? newestOf(seen.known) : undefined
    if (seen.kind !== 'at-rest' || newest === undefined || seen.shown === newest) return
    const rivals = ofKey.filter((write) => write !== newest && write.time >= newest.time)
    const isExplained = rivals.some((rival) => rival === seen.shown || empties(rival, newest))
    if (!isExplained && this.#isInForce(newest, viewer)) {
      yield `shows ${seen.shown?.value} in place of ${newest.value}`
    }
  }

  *#expiryTimeStays(seen: Observation): Problems {
    if (!('shown' in seen) || seen.shown?.expiresAt === undefined || !this.#areClocksRight) return
    const { value, expiresAt } = seen.shown
    const now = this.clock.now()
    if (now > expiresAt + 1000) yield `shows ${value} ${now - expiresAt} ms after its expiry`

    const [listed] = seen.viewer.server.node.list(...partsOf(seen.id))
    const movedMs = (listed?.expiresAt ?? Infinity) - this.clock.wallMs() - (expiresAt - now)
    if (Math.abs(movedMs) > 1000) yield `has moved the expiry of ${value} by ${movedMs} ms`
  }

  // What the invariants ask

  get #running(): Host[] {
    return this.hosts.filter(({ isRunning }) => isRunning)
  }

  /** Also long enough for all nodes to have measured that. */
  get #areClocksRight(): boolean {
    const areRight = this.hosts.every(({ server }) => server.clockOffsetMs === 0)
    return areRight && this.clock.now() >= this.#clockSetAt + settleMs
  }

  #writeOf(value: unknown): Write | undefined {
    return value === undefined ? undefined : this.writes.find((each) => each.value === value)
  }

  #hasAuthor({ node }: Write): boolean {
    return this.#running.some(({ server }) => server.node === node)
  }

  #hasLostEverywhere({ viewer, is }: { viewer: Host; is: Write | undefined }): boolean {
    const others = this.#running.filter((host) => host !== viewer)
    if (is === undefined || others.length === 0) return false

    const isKnown = (write: Write): boolean =>
      others.every(({ knows, release }) => knows.has(write) && release === undefined)
    return [...this.#spread].some((write) => write.victim === is && isKnown(write))
  }

  /** Its end reaches the servers at about this moment. */
  #isEnding({ at, ttlMs = Infinity }: Write): boolean {
    return Math.abs(this.clock.now() - at - ttlMs) < 500
  }

  /** Whether a value must be shown, unless a later write has replaced it. */
  #isInForce(write: Write, viewer: Host): boolean {
    if (!ends(write)) return true
    if (write.ttlMs === undefined || write.binding !== undefined || write.isMisdated) return false
    if (this.clock.now() >= write.at + write.ttlMs || this.#knowsOnlyFastClocks(viewer)) {
      return false
    }
    return this.#hasAuthor(write) || (write.expiresAt !== undefined && this.#areClocksRight)
  }

  /** Such a node cannot tell that its clock is wrong. A relay always has the right time. */
  #knowsOnlyFastClocks({ server: { node } }: Host): boolean {
    const heard = node.members().filter(({ status, connected }) => status === 'self' || connected)
    const isFast = (name: string): boolean =>
      this.hosts.some(({ server }) => server.name === name && server.clockOffsetMs > 0)
    return heard.every(({ name }) => isFast(name))
  }

  #judgeAll(
    observe: (seen: { viewer: Host; id: string; shown: Write | undefined }) => Observation,
  ): void {
    for (const viewer of this.#running) {
      for (const id of ids) this.#judge(observe({ viewer, id, shown: this.shownBy(viewer, id) }))
    }
    if (this.#faults.length > 0) throw this.#faults[0]
  }

  #judge(seen: Observation): void {
    if (seen.viewer.release !== undefined) return
    const problems = [
      [1, this.#nodesAgree(seen)],
      [12, this.#endedValuesNeverReturn(seen)],
      [13, this.#onlyLaterWritesReplace(seen)],
      [16, this.#expiryTimeStays(seen)],
    ] as const
    for (const [invariant, found] of problems) {
      for (const problem of found) {
        this.#fail(invariant, `for ${seen.id}, ${seen.viewer.server.name} ${problem}`)
      }
    }
  }

  #fail(invariant: number, problem: string): void {
    const message = `invariant ${invariant}: at ${this.clock.now().toFixed(1)} ms ${problem}`
    this.#faults.push(new AssertionError({ message }))
  }
}

function newestOf(writes: readonly Write[]): Write | undefined {
  return writes.filter(({ time }) => time < Infinity).toSorted((a, b) => b.time - a.time)[0]
}
