/**
 * Implements the `on_change` hook, a user's program that runs when a device state or a mailbox
 * changes. This file decides which changes trigger the program, and in what order.
 */
import { join } from 'node:path'
import { RestartFile } from '../../pbx/bridge/storage/restart-file.ts'
import { allSettledOrAborted } from '../../engine/abort.ts'
import type { Log } from '../../engine/log.ts'
import type { Node } from '../../engine/node.ts'
import { eventChannelNames } from '../../pbx/states/built-in-channels.ts'
import { messageOf } from '../../engine/model/error.ts'
import { createGlobMatcher } from '../../engine/model/name.ts'
import type { Settings } from './configuration/settings.ts'
import type { HookRunner } from './hook-runner.ts'

/**
 * Maximum number of keys with a change waiting for the hook. Changes to further keys are dropped.
 */
const maxPendingChanges = 10_000

/**
 * Maps a channel and a key, such as `device_state PJSIP/100`, to that key's state as it is passed
 * to the hook program.
 */
type StatesById = Map<string, string>

/**
 * The state last passed to the hook program for each key. If the program was interrupted while
 * handling a change, the states before and after that change are both listed, because either may be
 * in effect.
 */
type ReportedStates = Map<string, readonly string[]>

/**
 * The form in which one key's last reported states are saved to disk across a restart. Older
 * releases read only the first state.
 */
type ReportedStatesTuple = readonly [id: string, ...states: string[]]

interface PendingChange {
  readonly before: string
  readonly after: string
  readonly isInitial: boolean
}

type HookPhase =
  /**
   * The node has just started and is receiving the cluster's existing states. The hook runs for
   * each of them, with `LAMPFIELD_INITIAL=1`.
   */
  | { readonly kind: 'starting' }
  /**
   * The node has just restarted and is receiving the cluster's existing states. The hook does not
   * run yet. Once all states have arrived, they are compared with `saved`, the states from before
   * the restart.
   */
  | { readonly kind: 'resuming'; readonly saved: ReportedStates | undefined }
  | { readonly kind: 'running' }

export class ChangeHook {
  readonly #restartFile: RestartFile<readonly ReportedStatesTuple[]>
  /**
   * For each key, the change that is waiting to be passed to the hook program. If the key changes
   * again meanwhile, the two changes are merged.
   */
  readonly #pending = new Map<string, PendingChange>()
  /**
   * The running hook processes, by key. A key has at most one process at a time, so that its
   * changes are reported in order.
   */
  readonly #running = new Map<string, PendingChange & { readonly finished: Promise<void> }>()
  #phase: HookPhase = { kind: 'starting' }
  #mayRun = false
  #settings: Settings['hooks'] | undefined
  #matchesPattern: (key: string) => boolean = () => false

  constructor(
    private readonly node: Node,
    private readonly runner: HookRunner,
    dataDirectory: string,
    private readonly log: Log,
  ) {
    this.#restartFile = new RestartFile({
      path: join(dataDirectory, 'hook-states'),
      describeFailure: () => 'on_change will miss the changes that happen during this restart',
      log,
    })

    node.addEventListener('change', ({ detail: { channel, key, before, after } }) => {
      if (this.#phase.kind === 'resuming') return
      const isInitial = this.#phase.kind === 'starting'
      this.#enqueue(`${channel} ${key}`, {
        before: formatArgument(before),
        after: formatArgument(after),
        isInitial,
      })
    })
  }

  /** Replaces the hook settings. Pass undefined to stop starting new processes. */
  configure(settings: Settings['hooks'] | undefined): void {
    this.#settings = settings
    this.#matchesPattern = createGlobMatcher(...(settings?.pattern ?? []))

    if (settings?.onChange === undefined) this.#pending.clear()
    else this.runner.warnIfNotRunnable(settings.onChange)
  }

  /** Lets the hook program run. Until this call, changes are only queued. */
  start(): void {
    this.#mayRun = true
    this.#runPending()
  }

  /**
   * After a planned restart, loads the states that the previous process saved in `suspend`, so that
   * changes during the restart can be detected. Call this before starting the node.
   */
  async resume(): Promise<void> {
    // Load the states from before the restart. There are none if the previous daemon process had no
    // `on_change` hook configured.
    const saved = await this.#restartFile.consume(
      (tuples): ReportedStates => new Map(tuples.map(([id, ...states]) => [id, states])),
    )
    this.#phase = { kind: 'resuming', saved }
  }

  /**
   * Waits for the node to join the cluster, and then runs the hook for every key that changed
   * during a planned restart. The wait has no limit, because a state that arrives during a slow
   * join is old too.
   */
  async catchUp(): Promise<void> {
    try {
      await this.node.until((node) => node.hasJoined())
    } catch (error) {
      // The node has stopped with only a part of the states, so there is nothing to compare.
      this.log.debug(`on_change no longer waits for the initial sync: ${messageOf(error)}`)
      return
    }

    const saved = this.#phase.kind === 'resuming' ? this.#phase.saved : undefined
    this.#phase = { kind: 'running' }
    if (saved === undefined || this.#settings?.onChange === undefined) return

    const current = this.#currentStates()
    for (const id of new Set([...saved.keys(), ...current.keys()])) {
      const after = current.get(id) ?? ''
      const before = (saved.get(id) ?? ['']).find((state) => state !== after)
      if (before !== undefined) this.#enqueue(id, { before, after, isInitial: false })
    }
  }

  /**
   * Prepares for a planned restart. Stops starting hook processes, and saves the states that the
   * hook has been told about, so that `resume` can load them. If a hook process is still running
   * when `deadline` aborts, its effect is unknown, so the hook runs again for that key after the
   * restart.
   */
  async suspend(deadline: AbortSignal): Promise<void> {
    const reportedStates = this.#reportedStates()
    this.configure(undefined)

    const runs = Array.from(this.#running.values(), ({ finished }) => finished)
    await allSettledOrAborted(runs, deadline)
    for (const [id, { before, after }] of this.#running) reportedStates?.set(id, [before, after])

    await this.#restartFile.remove()
    if (reportedStates === undefined) return
    await this.#restartFile.save(
      Array.from(reportedStates, ([id, states]): ReportedStatesTuple => [id, ...states]),
    )
  }

  #reportedStates(): ReportedStates | undefined {
    if (this.#settings?.onChange === undefined) return undefined
    if (this.#phase.kind === 'resuming') return this.#phase.saved
    if (this.node.status !== 'running') return undefined

    const states = this.#currentStates()
    for (const [id, { before }] of this.#pending) states.set(id, before)
    return new Map(Array.from(states, ([id, state]) => [id, [state]]))
  }

  /**
   * Returns the current state of every device and mailbox. Keys that the hook's `pattern` filter
   * excludes are returned too, because the filter may be different after a restart.
   */
  #currentStates(): StatesById {
    const states = new Map<string, string>()
    for (const { channel, subscribe } of this.node.channels()) {
      if (!subscribe || !eventChannelNames.some((name) => name === channel)) continue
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
    if (!isWanted) return

    const pendingChange = this.#pending.get(id)
    if (pendingChange === undefined && this.#pending.size >= maxPendingChanges) {
      this.runner.counts.hook_changes_dropped += 1
    } else this.#pending.set(id, { ...change, before: (pendingChange ?? change).before })
    this.#runPending()
  }

  #runPending(): void {
    if (!this.#mayRun) return

    const { onChange: program, concurrency = 0, timeLimitS = 0 } = this.#settings ?? {}
    for (const [id, { before, after, isInitial }] of this.#pending) {
      if (program === undefined || this.#running.size >= concurrency) return
      if (this.#running.has(id)) continue

      this.#pending.delete(id)
      const args = [...splitId(id), before, after]
      const finished = this.runner
        .run({ program, args, cause: id, timeLimitS, isInitial })
        .finally(() => {
          this.#running.delete(id)
          this.#runPending()
        })
      this.#running.set(id, { before, after, isInitial, finished })
      this.node.runInBackground('the hook on_change', finished)
    }
  }
}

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
