/**
 * Implements the `on_change` hook, a user's program that runs when a device state or a mailbox
 * changes. This file decides which changes trigger the program, and in what order.
 */
import { allSettledOrAborted } from '../../../engine/basics/abort.ts'
import type { Log } from '../../../engine/basics/log.ts'
import type { Node } from '../../../engine/node/node.ts'
import { asteriskStateOf } from '../../../pbx/bridge/problems.ts'
import { eventChannelNames } from '../../../pbx/states/built-in-channels.ts'
import { messageOf } from '../../../engine/model/error.ts'
import { createGlobMatcher } from '../../../engine/model/name.ts'
import type { MemberView } from '../../../engine/model/views.ts'
import type { Settings } from '../configuration/settings.ts'
import type { HookRunner } from './hook-runner.ts'
import { HookStates } from './hook-states.ts'

/**
 * Maximum number of keys with a change waiting for the hook. Changes to further keys are dropped.
 */
const maxPendingChanges = 10_000

/**
 * How long after a start the hook waits for the states of other servers that may be booting too.
 * After a power cut, servers return in any order.
 */
const bootWaitMs = 60_000

interface PendingChange {
  readonly before: string
  readonly after: string
  readonly isInitial: boolean
}

interface CatchUpOptions {
  readonly isPlannedRestart: boolean
  /** Resolves once the local Asterisk has reported its states, or is no longer expected to. */
  readonly waitForAsterisk?: () => Promise<void>
}

/**
 * - `created`: the node has not locked its data directory yet, so nothing may be saved there.
 * - `joining`: the node is receiving the cluster's states. Its own may be stale, so no hook runs.
 * - `running`: every change runs the hook.
 * - `stopping`: the changes that a shutdown causes are ignored.
 * - `stopped`: a hook that ends now was killed, so its effect is unknown.
 */
type HookPhase = 'created' | 'joining' | 'running' | 'stopping' | 'stopped'

/** A key is identified by its channel and its name, as in `device_state PJSIP/100`. */
export class ChangeHook {
  readonly #states: HookStates
  /**
   * For each key, the change that is waiting to be passed to the hook program. If the key changes
   * again meanwhile, the two changes are merged.
   */
  readonly #pending = new Map<string, PendingChange>()
  /**
   * The running hook processes, by key. A key has at most one process at a time, so that its
   * changes are reported in order.
   */
  readonly #running = new Map<
    string,
    { readonly isInitial: boolean; readonly finished: Promise<void> }
  >()
  /**
   * The keys that had a state before the start, and have none since. The local Asterisk may yet
   * report them, because after a reboot it can start later than the node. So can another server.
   */
  readonly #missing = new Set<string>()
  #phase: HookPhase = 'created'
  /** Whether the hook has yet to be queued for the unchanged states, as after a reboot. */
  #areInitialRunsDue = false
  #mayRun = false
  #settings: Settings['hooks'] | undefined
  #matchesPattern: (key: string) => boolean = () => false

  constructor(
    private readonly node: Node,
    private readonly runner: HookRunner,
    dataDirectory: string,
    private readonly log: Log,
  ) {
    this.#states = new HookStates(dataDirectory, log)

    node.addEventListener('change', ({ detail: { channel, key, before, after } }) => {
      if (this.#phase !== 'running' || !isEventChannel(channel)) return

      const id = `${channel} ${key}`
      if (this.#missing.delete(id)) return this.#enqueueDifferences([[id, formatArgument(after)]])
      this.#enqueue(id, {
        before: formatArgument(before),
        after: formatArgument(after),
        isInitial: false,
      })
    })
  }

  configure(settings: Settings['hooks']): void {
    const wasEnabled = this.#isEnabled
    this.#settings = settings
    this.#matchesPattern = createGlobMatcher(...settings.pattern)

    if (settings.onChange === undefined) this.#pending.clear()
    else this.runner.warnIfNotRunnable(settings.onChange)

    if (this.#phase === 'running' && this.#isEnabled !== wasEnabled) {
      this.#missing.clear()
      this.#states.reset(this.#isEnabled ? this.#currentStates() : undefined)
    }
  }

  /** Lets the hook program run. Until this call, changes are only queued. */
  start(): void {
    this.#mayRun = true
    this.#runPending()
  }

  /**
   * Waits for the node to join the cluster, and then runs the hook for every key that has changed
   * since the hook last ran. The wait has no limit, because a state that arrives during a slow join
   * is old too. Call this once the node has started.
   */
  async catchUp({ isPlannedRestart, waitForAsterisk }: CatchUpOptions): Promise<void> {
    await this.#states.load()
    if (this.#phase !== 'created') return
    this.#phase = 'joining'
    this.#areInitialRunsDue = !isPlannedRestart || this.#states.areInitialRunsDue

    try {
      await this.node.until((node) => node.hasJoined())
    } catch (error) {
      // The node has stopped with only a part of the states, so there is nothing to compare.
      this.log.debug(`on_change no longer waits for the initial sync: ${messageOf(error)}`)
      return
    }
    if (this.#phase !== 'joining') return

    this.#phase = 'running'
    if (this.#isEnabled) this.#compareWithSavedStates()
    else this.#states.reset(undefined)

    if (this.#missing.size > 0) {
      await Promise.all([waitForAsterisk?.(), this.#waitForBootingServers()])
    }
    if (this.#phase !== 'running') return

    this.#enqueueDifferences(Array.from(this.#missing, (id) => [id, '']))
    this.#missing.clear()
    this.#areInitialRunsDue = false
  }

  /** Stops starting hook processes. The changes that are still pending run after the next start. */
  finish(): void {
    const hasStarted = this.#phase === 'joining' || this.#phase === 'running'
    this.#phase = hasStarted ? 'stopping' : 'stopped'
  }

  /**
   * Waits for the running hook processes, and saves the states. If a process is still running when
   * `deadline` aborts, the hook runs again for that key after the next start.
   */
  async close(deadline: AbortSignal): Promise<void> {
    if (this.#phase !== 'stopping') return

    const runs = Array.from(this.#running.values(), ({ finished }) => finished)
    await allSettledOrAborted(runs, deadline)
    this.#phase = 'stopped'

    const unfinished = [...this.#pending.values(), ...this.#running.values()]
    const areDue = this.#areInitialRunsDue || unfinished.some(({ isInitial }) => isInitial)
    await this.#states.close({ areInitialRunsDue: this.#isEnabled && areDue })
  }

  get #isEnabled(): boolean {
    return this.#settings?.onChange !== undefined
  }

  /** The wait outlasts the return of a server's node, because its Asterisk may start later. */
  async #waitForBootingServers(): Promise<void> {
    const { node } = this
    const isBooting = (member: MemberView): boolean =>
      member.status !== 'self' && asteriskStateOf(member) === 'booting'
    if (node.internals.missingServers().length === 0 && !node.members().some(isBooting)) return

    try {
      await node.until(() => this.#missing.size === 0, { signal: AbortSignal.timeout(bootWaitMs) })
    } catch (error) {
      this.log.debug(`on_change no longer waits for other servers: ${messageOf(error)}`)
    }
  }

  #compareWithSavedStates(): void {
    const current = this.#currentStates()
    if (!this.#states.areKnown) this.#states.reset(current)

    for (const id of this.#states.ids()) {
      if (!current.has(id)) this.#missing.add(id)
    }
    this.#enqueueDifferences(current)
  }

  #enqueueDifferences(states: Iterable<readonly [id: string, state: string]>): void {
    // Real changes come first, because the queue may overflow.
    const unchanged = new Map<string, string>()
    for (const [id, after] of states) {
      const before = this.#states.get(id).find((state) => state !== after)
      if (before === undefined) unchanged.set(id, after)
      else this.#enqueue(id, { before, after, isInitial: false })
    }

    if (!this.#areInitialRunsDue) return
    for (const [id, after] of unchanged) this.#enqueue(id, { before: '', after, isInitial: true })
  }

  /**
   * Returns the current state of every device and mailbox. Keys that the hook's `pattern` filter
   * excludes are returned too, because the filter may be different after a restart.
   */
  #currentStates(): Map<string, string> {
    const states = new Map<string, string>()
    for (const { channel, subscribe } of this.node.channels()) {
      if (!subscribe || !isEventChannel(channel)) continue
      for (const [key, value] of this.node.snapshot(channel)) {
        states.set(`${channel} ${key}`, formatArgument(value))
      }
    }
    return states
  }

  #enqueue(id: string, change: PendingChange): void {
    if (this.#settings?.onChange === undefined) return
    const [channel, key] = splitId(id)
    const isWanted =
      this.#settings.channel.some((name) => name === channel) && this.#matchesPattern(key)
    if (!isWanted) return this.#states.set(id, [change.after])

    const pending = this.#pending.get(id)
    if (pending === undefined && this.#pending.size >= maxPendingChanges) {
      this.runner.counts.hook_changes_dropped += 1
      return this.#states.set(id, [change.after])
    }

    const { before } = pending?.isInitial === false ? pending : change
    this.#pending.set(id, { ...change, before })
    this.#runPending()
  }

  #runPending(): void {
    if (!this.#mayRun || this.#phase !== 'running') return

    const { onChange: program, concurrency = 0, timeLimitS = 0 } = this.#settings ?? {}
    for (const [id, { before, after, isInitial }] of this.#pending) {
      if (program === undefined || this.#running.size >= concurrency) return
      if (this.#running.has(id)) continue

      this.#pending.delete(id)
      this.#states.set(id, isInitial ? [after] : [before, after])
      const args = [...splitId(id), before, after]
      const finished = this.runner
        .run({ program, args, cause: id, timeLimitS, isInitial })
        .finally(() => {
          this.#running.delete(id)
          if (this.#phase !== 'stopped' && this.#isEnabled) this.#states.set(id, [after])
          this.#runPending()
        })
      this.#running.set(id, { isInitial, finished })
      this.node.internals.runInBackground('the hook on_change', finished)
    }
  }
}

const isEventChannel = (channel: string): boolean =>
  eventChannelNames.some((name) => name === channel)

/**
 * Splits an ID such as `device_state PJSIP/100` into its channel and key. The split is at the first
 * space, because only keys can contain spaces.
 */
function splitId(id: string): [channel: string, key: string] {
  const spaceIndex = id.indexOf(' ')
  return [id.slice(0, spaceIndex), id.slice(spaceIndex + 1)]
}

/**
 * Formats a value as a hook argument: strings such as device states unchanged, other values as
 * JSON, and undefined as an empty string.
 */
function formatArgument(value: unknown): string {
  if (value === undefined) return ''
  return typeof value === 'string' ? value : JSON.stringify(value)
}
