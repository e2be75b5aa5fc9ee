/** `on_change`: decides for which changes of the cluster state a program runs, and in what order. */
import { join } from 'node:path'
import { RestartFile } from '../../asterisk/storage/restart-file.ts'
import { settledOrAborted, type Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import { eventNames } from '../../model/built-in-channels.ts'
import { messageOf } from '../../model/error.ts'
import { matcher } from '../../model/name.ts'
import type { Settings } from '../configuration/settings.ts'
import type { HookRunner } from './hook-runner.ts'

/** Devices whose changes can wait for a free place. Changes of further devices are dropped. */
const waitingMax = 10_000

/** After this time the states of the start count as complete, even if the node has not joined. */
const joinMaxMs = 30_000

/** States as the hook gets them, by channel and key with a space between. */
type States = Map<string, string>

/** The state that the hook saw last of each key. If its run was cut off, that is one of two. */
type Seen = Map<string, readonly string[]>

/** The file has a list of these. Earlier releases read only the first state. */
type SeenTuple = readonly [id: string, ...states: string[]]

interface Change {
  readonly before: string
  readonly after: string
  readonly isInitial: boolean
}

type Phase =
  /** The node collects the states of the cluster. Each one runs the hook, marked as initial. */
  | { readonly kind: 'starting' }
  /** The same after a planned restart. No hook runs until all can be compared with the saved ones. */
  | { readonly kind: 'resuming'; readonly saved: Seen | undefined }
  | { readonly kind: 'running' }

export class ChangeHook {
  readonly #file: RestartFile<readonly SeenTuple[]>
  /** The next run of each device. Changes that come meanwhile are combined into it. */
  readonly #waiting = new Map<string, Change>()
  /** A device has one run at a time, so that its changes are reported in order. */
  readonly #running = new Map<string, Change & { readonly ended: Promise<void> }>()
  #phase: Phase = { kind: 'starting' }
  #settings: Settings['hooks'] | undefined
  #matches: (key: string) => boolean = () => false

  constructor(
    private readonly node: Node,
    private readonly runner: HookRunner,
    dataDirectory: string,
    private readonly log: Log,
  ) {
    this.#file = new RestartFile({
      path: join(dataDirectory, 'hook-states'),
      failure: () => 'on_change misses the changes during this restart',
      log,
    })

    node.addEventListener('change', ({ detail: { channel, key, before, after } }) => {
      if (this.#phase.kind === 'resuming') return
      const isInitial = this.#phase.kind === 'starting'
      this.#add(`${channel} ${key}`, {
        before: argument(before),
        after: argument(after),
        isInitial,
      })
    })
  }

  /** Replaces the settings. Without any, no further program is started. */
  use(settings: Settings['hooks'] | undefined): void {
    this.#settings = settings
    this.#matches = matcher(...(settings?.pattern ?? []))

    if (settings?.onChange === undefined) this.#waiting.clear()
    else this.runner.check(settings.onChange)
  }

  /** Continues after a planned restart. Call it before the node starts. */
  async resume(): Promise<void> {
    // There is no file if the last run had no hook or was of an earlier release.
    const saved = await this.#file.consume(
      (tuples): Seen => new Map(tuples.map(([id, ...states]) => [id, states])),
    )
    this.#phase = { kind: 'resuming', saved }
  }

  /** Waits until the started node has joined, and then reports what changed during a restart. */
  async catchUp(): Promise<void> {
    try {
      await this.node.until((node) => node.hasJoined(), { signal: AbortSignal.timeout(joinMaxMs) })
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
      if (before !== undefined) this.#add(id, { before, after, isInitial: false })
    }
  }

  /**
   * Starts no further run, and saves the states that the hook has seen, for `resume`. A run that has
   * not ended by the deadline may or may not have had its effect, so its key gets a run then.
   */
  async suspend(deadline: AbortSignal): Promise<void> {
    const seen = this.#reportedStates()
    this.use(undefined)

    const runs = Array.from(this.#running.values(), ({ ended }) => ended)
    await settledOrAborted(runs, deadline)
    for (const [id, { before, after }] of this.#running) seen?.set(id, [before, after])

    await this.#file.remove()
    if (seen === undefined) return
    await this.#file.save(Array.from(seen, ([id, states]): SeenTuple => [id, ...states]))
  }

  #reportedStates(): Seen | undefined {
    if (this.#settings?.onChange === undefined) return undefined
    if (this.#phase.kind === 'resuming') return this.#phase.saved
    if (this.node.status !== 'running') return undefined

    const states = this.#currentStates()
    for (const [id, { before }] of this.#waiting) states.set(id, before)
    return new Map(Array.from(states, ([id, state]) => [id, [state]]))
  }

  /** The result includes keys outside `pattern`, because a restart can change that setting. */
  #currentStates(): States {
    const states = new Map<string, string>()
    for (const { channel, subscribe } of this.node.channels()) {
      if (!subscribe || !eventNames.some((name) => name === channel)) continue
      for (const [key, value] of this.node.snapshot(channel)) {
        states.set(`${channel} ${key}`, argument(value))
      }
    }
    return states
  }

  #add(id: string, change: Change): void {
    if (this.#settings?.onChange === undefined) return
    const [channel, key] = channelAndKey(id)
    const isWanted = this.#settings.channel.some((name) => name === channel) && this.#matches(key)
    if (!isWanted) return

    const earlier = this.#waiting.get(id)
    if (earlier === undefined && this.#waiting.size >= waitingMax) {
      this.runner.counts.hook_changes_dropped += 1
    } else this.#waiting.set(id, { ...change, before: (earlier ?? change).before })
    this.#runWaiting()
  }

  #runWaiting(): void {
    const { onChange: program, concurrency = 0, timeLimitS = 0 } = this.#settings ?? {}
    for (const [id, { before, after, isInitial }] of this.#waiting) {
      if (program === undefined || this.#running.size >= concurrency) return
      if (this.#running.has(id)) continue

      this.#waiting.delete(id)
      const args = [...channelAndKey(id), before, after]
      const ended = this.runner
        .run({ program, args, cause: id, timeLimitS, isInitial })
        .finally(() => {
          this.#running.delete(id)
          this.#runWaiting()
        })
      this.#running.set(id, { before, after, isInitial, ended })
    }
  }
}

/** The name of a channel has no space. */
function channelAndKey(id: string): [channel: string, key: string] {
  const space = id.indexOf(' ')
  return [id.slice(0, space), id.slice(space + 1)]
}

/** Device states as they are, other values as JSON, and nothing as an empty argument. */
function argument(value: unknown): string {
  if (value === undefined) return ''
  return typeof value === 'string' ? value : JSON.stringify(value)
}
