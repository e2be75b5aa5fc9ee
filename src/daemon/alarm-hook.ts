/** `on_alarm`: runs a program when an alarm begins or ends. */
import type { Node } from '../cluster/node.ts'
import type { AlarmPhase } from '../cluster/runtime/monitor.ts'
import { formatCondition, type Condition, type ConditionKind } from '../model/condition.ts'
import type { Settings } from './configuration/settings.ts'
import type { HookRunner } from './hook-runner.ts'

/** This many runs can wait: enough for every server of the largest cluster to die and return. */
const maxQueuedNotices = 1000

/** The arguments of the program. */
interface AlarmNotice {
  readonly kind: ConditionKind
  readonly phase: AlarmPhase
  readonly server: string
  readonly message: string
}

/** Runs one program at a time, so that the end of an alarm never overtakes its beginning. */
export class AlarmHook {
  /** The first notice is the one whose program runs. */
  readonly #queue: AlarmNotice[] = []
  #settings: Settings['hooks'] | undefined

  constructor(
    node: Node,
    private readonly runner: HookRunner,
  ) {
    node.monitorPlugins.observers.add((condition, phase) =>
      this.#enqueue(createNotice(node, condition, phase)),
    )
  }

  /** Replaces the settings. Without any, no further program is started. */
  configure(settings: Settings['hooks'] | undefined): void {
    this.#settings = settings
    if (settings?.onAlarm !== undefined) this.runner.warnIfNotRunnable(settings.onAlarm)
  }

  #enqueue(notice: AlarmNotice): void {
    if (this.#settings?.onAlarm === undefined) return
    if (this.#queue.length >= maxQueuedNotices) {
      this.runner.counts.hook_changes_dropped += 1
      return
    }

    this.#queue.push(notice)
    if (this.#queue.length === 1) void this.#runQueue()
  }

  async #runQueue(): Promise<void> {
    for (let notice = this.#queue[0]; notice !== undefined; notice = this.#queue[0]) {
      const { onAlarm: program, timeLimitS = 0 } = this.#settings ?? {}
      const { kind, phase, server, message } = notice
      const args = [kind, phase, server, message]

      if (program !== undefined) {
        await this.runner.run({ program, args, cause: `the alarm ${kind}`, timeLimitS })
      }
      this.#queue.shift()
    }
  }
}

function createNotice(node: Node, condition: Condition, phase: AlarmPhase): AlarmNotice {
  const { kind, server } = condition
  if (kind !== 'server-dead' || phase === 'begun') {
    return { kind, phase, server, message: formatCondition(condition) }
  }

  const isBack = node.members().some(({ name, status }) => name === server && status !== 'left')
  const message = isBack ? `${server} is back.` : `${server} has left the cluster.`
  return { kind, phase, server, message }
}
