/**
 * The oracle for lasting values, with one method for each of the invariants 1, 12, 13 and 16. Nodes
 * of earlier releases take part in a history but are not checked, because they have known bugs.
 */
import { AssertionError } from 'node:assert'
import type { ChangeEvent, CheckReport, Node } from 'lampfield'
import type { VirtualCluster, VirtualServer } from 'lampfield/testing'
import type { Release } from '../../support/releases.ts'
import { splitKeyId } from './tracked-server.ts'

export const keyIds = ['shared_db a/1', 'shared_db a/2', 'shared_db a/3', 'notes n/1', 'notes n/2']

/**
 * The time in which connected servers must converge. It covers a dial, a periodic sync, and the way
 * through a relay.
 */
export const settleMs = 12_000

export interface Write {
  readonly id: string
  /** The value written, which is unique within a history, or undefined for a deletion. */
  readonly value: string | undefined
  readonly time: number
  readonly at: number
  readonly node: Node
  /** The write that the author showed for this key just before, and thus knowingly replaced. */
  readonly replacedWrite: Write | undefined
  readonly ttlMs?: number | undefined
  readonly binding?: AbortController | undefined
  /** The true expiry time. It is only known if all clocks were correct at the time of the write. */
  readonly expiresAt?: number | undefined
  /**
   * Whether the author was disconnected and had a slow clock, which makes the expiry time too
   * early.
   */
  readonly expiresTooEarly: boolean
}

export interface LastingHost {
  readonly server: VirtualServer
  isRunning: boolean
  /** The earlier release that this host runs, or undefined for the current code. */
  release: Release | undefined
  /** The writes that this host is certain to have received. */
  knownWrites: Set<Write>
  backup?: { readonly disk: Map<string, unknown>; readonly knownWrites: readonly Write[] }
}

type Observation = { readonly viewer: LastingHost; readonly id: string } & (
  | { readonly kind: 'written'; readonly write: Write }
  /**
   * The viewer's value changed. `wasShownBefore` means that it had already shown and replaced the
   * new value.
   */
  | {
      readonly kind: 'changed'
      readonly was: Write | undefined
      readonly is: Write | undefined
      readonly wasShownBefore: boolean
      readonly hasComeFromOthers: boolean
    }
  | { readonly kind: 'step'; readonly shown: Write | undefined }
  /**
   * The cluster has converged. `known` holds the writes to this key that some running server had
   * received.
   */
  | {
      readonly kind: 'at-rest'
      readonly shown: Write | undefined
      readonly known: readonly Write[]
    }
  /** The history is over: all TTLs have expired, and all signals have been aborted. */
  | { readonly kind: 'end'; readonly shown: Write | undefined }
)

type Problems = Generator<string>

const removesValue = ({ value, ttlMs, binding }: Write): boolean =>
  value === undefined || ttlMs !== undefined || binding !== undefined

export class LastingOracle {
  readonly writes: Write[] = []
  readonly #violations: AssertionError[] = []
  /** The writes that at some point had reached all running nodes, including the relay. */
  readonly #replicatedWrites = new Set<Write>()
  readonly #damagedWrites = new Set<Write>()
  #clockSetAt = -Infinity
  /** The last time at which any node started or resumed from suspension. */
  #resumedAt = -Infinity

  constructor(
    readonly clock: VirtualCluster['clock'],
    readonly hosts: readonly LastingHost[],
    readonly limits: { readonly forgetsDeletions: boolean },
    readonly log: (...details: readonly unknown[]) => void,
  ) {}

  shownBy({ server }: LastingHost, id: string): Write | undefined {
    return this.#writeOf(server.node.get(...splitKeyId(id)))
  }

  /** Returns the writes that are bound to an abort signal, and whose authors are still running. */
  boundWrites(): Write[] {
    return this.writes.filter(
      (write) => write.binding !== undefined && this.#isAuthorRunning(write),
    )
  }

  // Events that the history reports

  watch(viewer: LastingHost, node: Node): void {
    const replacedValues = new Set<unknown>()
    const onChange = ({ channel, key, before, after }: ChangeEvent): void => {
      const id = `${channel} ${key}`
      if (!keyIds.includes(id)) return
      this.log(viewer.server.name, 'shows', id, after)
      const wasShownBefore = after !== undefined && replacedValues.has(after)
      replacedValues.add(before)
      const hasComeFromOthers = node.status === 'running'

      // Defer the check, because a write that triggered this event synchronously is not recorded
      // yet.
      queueMicrotask(() => {
        const [was, is] = [this.#writeOf(before), this.#writeOf(after)]
        this.#checkInvariants({
          kind: 'changed',
          viewer,
          id,
          was,
          is,
          wasShownBefore,
          hasComeFromOthers,
        })
      })
    }
    node.addEventListener('change', ({ detail }) => onChange(detail))
  }

  onWrite(
    author: LastingHost,
    newWrite: Omit<Write, 'at' | 'expiresAt' | 'expiresTooEarly'>,
  ): void {
    const at = this.clock.now()
    const hasExactExpiry =
      newWrite.ttlMs !== undefined && this.#areClocksRight && author.release === undefined
    const expiresTooEarly =
      author.server.clockOffsetMs < 0 && newWrite.node.stats()['connections'] === 0
    const write = {
      ...newWrite,
      at,
      expiresAt: hasExactExpiry ? at + newWrite.ttlMs : undefined,
      expiresTooEarly,
    }
    this.writes.push(write)
    this.#checkInvariants({ kind: 'written', viewer: author, id: write.id, write })
    author.knownWrites.add(write)
  }

  /** Records that a disk has lost its record of the given value. */
  onDamage(value: unknown): void {
    const write = this.#writeOf(value)
    if (write !== undefined) this.#damagedWrites.add(write)
  }

  onClockSet(): void {
    this.#clockSetAt = this.clock.now()
  }

  onResume(): void {
    this.#resumedAt = this.clock.now()
  }

  // Checks, each of which throws the first violation found so far

  checkStep(): void {
    this.#checkAllKeys((observation) => ({ ...observation, kind: 'step' }))
  }

  checkAtRest(): void {
    const all = this.#running.flatMap(({ knownWrites }) => [...knownWrites])
    for (const host of this.#running) host.knownWrites = new Set(all)
    for (const write of all) this.#replicatedWrites.add(write)
    this.#checkAllKeys((observation) => ({
      ...observation,
      kind: 'at-rest',
      known: all.filter(({ id }) => id === observation.id),
    }))
  }

  checkEnd({ members }: CheckReport): void {
    for (const { name, verdict, findings } of members) {
      if (verdict === 'differs') this.#fail(1, `${name} differs: ${findings.join()}`)
    }
    this.#checkAllKeys((observation) => ({ ...observation, kind: 'end' }))
  }

  // Invariants

  *#nodesAgree(observation: Observation): Problems {
    if (observation.kind !== 'at-rest') return
    const other = this.#running.find(({ release }) => release === undefined)!
    const theirs = this.shownBy(other, observation.id)
    if (theirs === observation.shown) return

    // Nodes expire a value at the same moment only if their clocks are correct.
    const mayHaveExpired = (write: Write | undefined): boolean =>
      write?.ttlMs !== undefined && (!this.#areClocksRight || this.#isAboutToExpire(write))
    if (!mayHaveExpired(theirs) && !mayHaveExpired(observation.shown)) {
      yield `shows ${observation.shown?.value}, and ${other.server.name} shows ${theirs?.value}`
    }
  }

  *#endedValuesNeverReturn(observation: Observation): Problems {
    // Values with a TTL may reappear: one that a wrong clock hid too early is shown again until it
    // expires.
    if (
      observation.kind === 'changed' &&
      observation.wasShownBefore &&
      observation.is?.ttlMs === undefined
    ) {
      yield `shows ${observation.is?.value} again`
    }
    if (
      observation.kind === 'changed' &&
      observation.hasComeFromOthers &&
      this.#isSupersededEverywhere(observation)
    ) {
      yield `shows ${observation.is?.value}, which the others know to have lost`
    }
    if (!('shown' in observation) || observation.shown === undefined) return
    const { shown } = observation

    if (observation.kind === 'end' && removesValue(shown)) {
      yield `shows ${shown.value}, which has ended`
    }

    // However wrong the clocks are, a node must not show a value for longer than its TTL.
    const latestEndAt = Math.max(shown.at, this.#resumedAt) + (shown.ttlMs ?? Infinity)
    if (this.clock.now() > latestEndAt + 1000) yield `shows ${shown.value} for too long`

    if (observation.kind !== 'at-rest') return
    if (observation.known.some(({ replacedWrite }) => replacedWrite === shown)) {
      yield `shows ${shown.value}, which was replaced or deleted`
    }
    // An older write may win only if a later deletion, whose author never saw that write, has had
    // its tombstone discarded.
    const isOlder = shown.time < (newestOf(observation.known)?.time ?? -Infinity)
    if (isOlder && !this.limits.forgetsDeletions) {
      yield `shows ${shown.value}, and a later write is known`
    }
  }

  *#onlyLaterWritesReplace(observation: Observation): Problems {
    const { viewer, id } = observation
    const writesOfKey = this.writes.filter((write) => write.id === id)
    // A later write removes an earlier value even if its own record was then lost to disk damage.
    const removes = (later: Write, earlier: Write): boolean =>
      removesValue(later) || (later !== earlier && this.#damagedWrites.has(later))

    if (observation.kind === 'written') {
      const isLater = (known: Write): boolean =>
        known.id === id && known.time >= observation.write.time && known.time < Infinity
      if ([...viewer.knownWrites].some(isLater)) {
        yield 'writes with an earlier time than a write that it knows'
      }
    }

    if (
      observation.kind === 'changed' &&
      observation.was !== undefined &&
      observation.is === undefined
    ) {
      const { was } = observation
      const hasEnded = writesOfKey.some((write) => write.time >= was.time && removes(write, was))
      if (!hasEnded) yield `lost ${was.value}, which no server has deleted`
    }

    const newest = observation.kind === 'at-rest' ? newestOf(observation.known) : undefined
    if (observation.kind !== 'at-rest' || newest === undefined || observation.shown === newest) {
      return
    }
    const laterWrites = writesOfKey.filter((write) => write !== newest && write.time >= newest.time)
    const isExplained = laterWrites.some(
      (laterWrite) => laterWrite === observation.shown || removes(laterWrite, newest),
    )
    if (!isExplained && this.#mustBeShown(newest, viewer)) {
      yield `shows ${observation.shown?.value} in place of ${newest.value}`
    }
  }

  *#expiryTimeStays(observation: Observation): Problems {
    if (
      !('shown' in observation) ||
      observation.shown?.expiresAt === undefined ||
      !this.#areClocksRight
    ) {
      return
    }
    const { value, expiresAt } = observation.shown
    const now = this.clock.now()
    if (now > expiresAt + 1000) yield `shows ${value} ${now - expiresAt} ms after its expiry`

    const [listed] = observation.viewer.server.node.list(...splitKeyId(observation.id))
    const movedMs = (listed?.expiresAt ?? Infinity) - this.clock.wallMs() - (expiresAt - now)
    if (Math.abs(movedMs) > 1000) yield `has moved the expiry of ${value} by ${movedMs} ms`
  }

  // Helpers for the invariants

  get #running(): LastingHost[] {
    return this.hosts.filter(({ isRunning }) => isRunning)
  }

  /**
   * Whether all clocks are correct, and have been for long enough that every node has measured
   * that.
   */
  get #areClocksRight(): boolean {
    const areRight = this.hosts.every(({ server }) => server.clockOffsetMs === 0)
    return areRight && this.clock.now() >= this.#clockSetAt + settleMs
  }

  #writeOf(value: unknown): Write | undefined {
    return value === undefined ? undefined : this.writes.find((write) => write.value === value)
  }

  #isAuthorRunning({ node }: Write): boolean {
    return this.#running.some(({ server }) => server.node === node)
  }

  #isSupersededEverywhere({ viewer, is }: { viewer: LastingHost; is: Write | undefined }): boolean {
    const others = this.#running.filter((host) => host !== viewer)
    if (is === undefined || others.length === 0) return false

    const isKnown = (write: Write): boolean =>
      others.every(({ knownWrites, release }) => knownWrites.has(write) && release === undefined)
    return [...this.#replicatedWrites].some((write) => write.replacedWrite === is && isKnown(write))
  }

  /**
   * Returns whether a write expires at about this moment, so that servers may briefly disagree
   * about it.
   */
  #isAboutToExpire({ at, ttlMs = Infinity }: Write): boolean {
    return Math.abs(this.clock.now() - at - ttlMs) < 500
  }

  /** Returns whether the viewer must show a write, assuming that no later write has replaced it. */
  #mustBeShown(write: Write, viewer: LastingHost): boolean {
    if (!removesValue(write)) return true
    if (write.ttlMs === undefined || write.binding !== undefined || write.expiresTooEarly) {
      return false
    }
    if (this.clock.now() >= write.at + write.ttlMs || this.#knowsOnlyFastClocks(viewer)) {
      return false
    }
    return this.#isAuthorRunning(write) || (write.expiresAt !== undefined && this.#areClocksRight)
  }

  /**
   * Returns whether a node and all its connected peers have fast clocks, so that it cannot detect
   * the error. The relay's clock is always correct.
   */
  #knowsOnlyFastClocks({ server: { node } }: LastingHost): boolean {
    const connectedMembers = node
      .members()
      .filter(({ status, connected }) => status === 'self' || connected)
    const isFast = (name: string): boolean =>
      this.hosts.some(({ server }) => server.name === name && server.clockOffsetMs > 0)
    return connectedMembers.every(({ name }) => isFast(name))
  }

  #checkAllKeys(
    observe: (observation: {
      viewer: LastingHost
      id: string
      shown: Write | undefined
    }) => Observation,
  ): void {
    for (const viewer of this.#running) {
      for (const id of keyIds) {
        this.#checkInvariants(observe({ viewer, id, shown: this.shownBy(viewer, id) }))
      }
    }
    if (this.#violations.length > 0) throw this.#violations[0]
  }

  #checkInvariants(observation: Observation): void {
    if (observation.viewer.release !== undefined) return
    const problems = [
      [1, this.#nodesAgree(observation)],
      [12, this.#endedValuesNeverReturn(observation)],
      [13, this.#onlyLaterWritesReplace(observation)],
      [16, this.#expiryTimeStays(observation)],
    ] as const
    for (const [invariant, messages] of problems) {
      for (const problem of messages) {
        this.#fail(invariant, `for ${observation.id}, ${observation.viewer.server.name} ${problem}`)
      }
    }
  }

  #fail(invariant: number, problem: string): void {
    const message = `invariant ${invariant}: at ${this.clock.now().toFixed(1)} ms ${problem}`
    this.#violations.push(new AssertionError({ message }))
  }
}

function newestOf(writes: readonly Write[]): Write | undefined {
  return writes.filter(({ time }) => time < Infinity).toSorted((a, b) => b.time - a.time)[0]
}
