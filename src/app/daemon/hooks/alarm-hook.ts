/**
 * Implements the `on_alarm` hook, a user's program that the daemon runs when an alarm is raised or
 * cleared.
 */
import type { Node } from '../../../engine/node/node.ts'
import type { ConditionEvent } from '../../../engine/model/views.ts'
import { formatCondition, isWarning, type ConditionKind } from '../../../engine/model/condition.ts'
import type { Settings } from '../configuration/settings.ts'
import type { HookRunner } from './hook-runner.ts'

/**
 * Maximum number of alarm notifications waiting for the `on_alarm` program. Further ones are
 * dropped. The limit is high enough for every server of the largest cluster to die and come back.
 */
const maxQueuedNotices = 1000

/** The command-line arguments for one invocation of the `on_alarm` program. */
interface AlarmNotice {
  readonly kind: ConditionKind
  readonly phase: ConditionEvent['phase']
  readonly server: string
  readonly message: string
}

/**
 * Runs the `on_alarm` program for one notice at a time, so that an alarm is never reported as
 * cleared before it is reported as raised.
 */
export class AlarmHook {
  /**
   * Alarm notifications in order of arrival. After `start`, the `on_alarm` program is handling the
   * first one.
   */
  readonly #queue: AlarmNotice[] = []
  #settings: Settings['hooks'] | undefined
  #mayRun = false

  constructor(
    private readonly node: Node,
    private readonly runner: HookRunner,
  ) {
    node.addEventListener('condition', ({ detail }) => {
      if (isWarning(detail)) this.#enqueue(createNotice(node, detail))
    })
  }

  /** Replaces the hook settings. Pass undefined to stop starting new processes. */
  configure(settings: Settings['hooks'] | undefined): void {
    this.#settings = settings
    if (settings?.onAlarm !== undefined) this.runner.warnIfNotRunnable(settings.onAlarm)
  }

  /** Lets the hook program run. Until this call, notices are only queued. */
  start(): void {
    this.#mayRun = true
    this.#runNext()
  }

  #enqueue(notice: AlarmNotice): void {
    if (this.#settings?.onAlarm === undefined) return
    if (this.#queue.length >= maxQueuedNotices) {
      this.runner.counts.hook_changes_dropped += 1
      return
    }

    this.#queue.push(notice)
    if (this.#mayRun && this.#queue.length === 1) this.#runNext()
  }

  #runNext(): void {
    const [notice] = this.#queue
    if (notice === undefined) return

    const finished = this.#runProgram(notice).finally(() => {
      this.#queue.shift()
      this.#runNext()
    })
    this.node.internals.runInBackground('the hook on_alarm', finished)
  }

  async #runProgram({ kind, phase, server, message }: AlarmNotice): Promise<void> {
    const { onAlarm: program, timeLimitS = 0 } = this.#settings ?? {}
    if (program === undefined) return

    const args = [kind, phase, server, message]
    await this.runner.run({ program, args, cause: `the alarm ${kind}`, timeLimitS })
  }
}

function createNotice(node: Node, condition: ConditionEvent): AlarmNotice {
  const { kind, phase, server } = condition
  if (kind !== 'server-dead' || phase === 'begun') {
    return { kind, phase, server, message: formatCondition(condition) }
  }

  const isBack = node.members().some(({ name, status }) => name === server && status !== 'left')
  const message = isBack ? `${server} is back.` : `${server} has left the cluster.`
  return { kind, phase, server, message }
}
