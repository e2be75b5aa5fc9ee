/** `on_alarm`: runs a program when an alarm begins or ends. */
import type { Node } from '../../cluster/node.ts'
import type { Phase } from '../../cluster/runtime/monitor.ts'
import { sentenceOf, type Condition, type ConditionKind } from '../../model/condition.ts'
import type { Settings } from '../configuration/settings.ts'
import type { HookRunner } from './hook-runner.ts'

/** This many runs can wait: enough for every server of the largest cluster to die and return. */
const waitingMax = 1000

/** The arguments of the program. */
interface Notice {
  readonly kind: ConditionKind
  readonly phase: Phase
  readonly server: string
  readonly sentence: string
}

/** Runs one program at a time, so that the end of an alarm never overtakes its beginning. */
export class AlarmHook {
  /** The first notice is the one whose program runs. */
  readonly #queue: Notice[] = []
  #settings: Settings['hooks'] | undefined

  constructor(
    node: Node,
    private readonly runner: HookRunner,
  ) {
    node.monitorPlugins.observers.add((condition, phase) =>
      this.#add(noticeOf(node, condition, phase)),
    )
  }

  /** Replaces the settings. Without any, no further program is started. */
  use(settings: Settings['hooks'] | undefined): void {
    this.#settings = settings
    if (settings?.onAlarm !== undefined) this.runner.check(settings.onAlarm)
  }

  #add(notice: Notice): void {
    if (this.#settings?.onAlarm === undefined) return
    if (this.#queue.length >= waitingMax) {
      this.runner.counts.hook_changes_dropped += 1
      return
    }

    this.#queue.push(notice)
    if (this.#queue.length === 1) void this.#runQueue()
  }

  async #runQueue(): Promise<void> {
    for (let notice = this.#queue[0]; notice !== undefined; notice = this.#queue[0]) {
      const { onAlarm: program, timeLimitS = 0 } = this.#settings ?? {}
      const { kind, phase, server, sentence } = notice
      const args = [kind, phase, server, sentence]

      if (program !== undefined) {
        await this.runner.run({ program, args, cause: `the alarm ${kind}`, timeLimitS })
      }
      this.#queue.shift()
    }
  }
}

function noticeOf(node: Node, condition: Condition, phase: Phase): Notice {
  const { kind, server } = condition
  if (kind !== 'server-dead' || phase === 'begun') {
    return { kind, phase, server, sentence: sentenceOf(condition) }
  }

  const isBack = node.members().some(({ name, status }) => name === server && status !== 'left')
  const sentence = isBack ? `${server} is back.` : `${server} has left the cluster.`
  return { kind, phase, server, sentence }
}
