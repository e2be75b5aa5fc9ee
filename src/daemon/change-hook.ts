/** `on_change`: decides for which changes of the cluster state a program runs, and in what order. */
import { join } from 'node:path'
import { RestartFile } from '../asterisk/storage/restart-file.ts'
import { settledOrAborted, type Log } from '../cluster/environment.ts'
import type { Node } from '../cluster/node.ts'
import { eventChannelNames } from '../model/built-in-channels.ts'
import { messageOf } from '../model/error.ts'
import { createGlobMatcher } from '../model/name.ts'
import type { Settings } from './configuration/settings.ts'
import type { HookRunner } from './hook-runner.ts'

/** Devices whose changes can wait for a free place. Changes of further devices are dropped. */
const maxPendingChanges = 10_000

/** After this time the states of the start count as complete, even if the node has not joined. */
const joinTimeoutMs = 30_000

/** States as the hook gets them, by channel and key with a space between. */
type StatesById = Map<string, string>

/** The state that the hook saw last of each key. If its run was cut off, that is one of two. */
type ReportedStates = Map<string, readonly string[]>

/** The file has a list of these. Earlier releases read only the first state. */
type ReportedStatesTuple = readonly [id: string, ...states: string[]]

interface PendingChange {
  readonly before: string
  readonly after: string
  readonly isInitial: boolean
}

type HookPhase =
  /** The node collects the states of the cluster. Each one runs the hook, marked as initial. */
  | { readonly kind: 'starting' }
  /** The same after a planned restart. No hook runs until all can be compared with the saved ones. */
  | { readonly kind: 'resuming'; readonly saved: ReportedStates | undefined }
  | { readonly kind: 'running' }

export class ChangeHook {
  readonly #restartFile: RestartFile<readonly ReportedStatesTuple[]>
  /** The next run of each device. Changes that come meanwhile are combined into it. */
  readonly #pending = new Map<string, PendingChange>()
  /** A device has one run at a time, so that its changes are reported in order. */
  readonly #running = new Map<string, PendingChange & { readonly finished: Promise<void> }>()
  #phase: HookPhase = { kind: 'starting' }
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
      describeFailure: () => 'on_change misses the changes during this restart',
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

  /** Replaces the settings. Without any, no further program is started. */
  configure(settings: Settings['hooks'] | undefined): void {
    this.#settings = settings
    this.#matchesPattern = createGlobMatcher(...(settings?.pattern ?? []))

    if (settings?.onChange === undefined) this.#pending.clear()
    else this.runner.warnIfNotRunnable(settings.onChange)
  }

  /** Continues after a planned restart. Call it before the node starts. */
  async resume(): Promise<void> {
    // There is no file if the last run had no hook or was of an earlier release.
    const saved = await this.#restartFile.consume(
      (tuples): ReportedStates => new Map(tuples.map(([id, ...states]) => [id, states])),
    )
    this.#phase = { kind: 'resuming', saved }
  }

  /** Waits until the started node has joined, and then reports what changed during a restart. */
  async catchUp(): Promise<void> {
    try {
      await this.node.until((node) => node.hasJoined(), {
        signal: AbortSignal.timeout(joinTimeoutMs),
      })
    } catch (error) {
      this.log.debug(`on_change no longer waits for the initial sync: ${messageOf(error)}`)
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
   * Starts no further run, and saves the states that the hook has seen, for `resume`. A run that has
   * not ended by the deadline may or may not have had its effect, so its key gets a run then.
   */
  async suspend(deadline: AbortSignal): Promise<void> {
    const reportedStates = this.#reportedStates()
    this.configure(undefined)

    const runs = Array.from(this.#running.values(), ({ finished }) => finished)
    await settledOrAborted(runs, deadline)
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

  /** The result includes keys outside `pattern`, because a restart can change that setting. */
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
    }
  }
}

/** The name of a channel has no space. */
function splitId(id: string): [channel: string, key: string] {
  const spaceIndex = id.indexOf(' ')
  return [id.slice(0, spaceIndex), id.slice(spaceIndex + 1)]
}

/** Device states as they are, other values as JSON, and nothing as an empty argument. */
function formatArgument(value: unknown): string {
  if (value === undefined) return ''
  return typeof value === 'string' ? value : JSON.stringify(value)
}
