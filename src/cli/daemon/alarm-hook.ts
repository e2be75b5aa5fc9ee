/** `on_alarm`: runs a program when a server dies or returns, and when an alarm begins or ends. */
import type { Node } from '../../cluster/node.ts'
import type { AlarmEvent, MemberEvent } from '../../cluster/views.ts'
import type { Settings } from '../configuration/settings.ts'
import type { HookRunner } from './hook-runner.ts'

/** This many runs can wait: enough for every server of the largest cluster to die and return. */
const waitingMax = 1000

/** The arguments of the program. */
interface Notice {
  readonly kind: AlarmEvent['kind'] | 'server-dead' | 'asterisk'
  readonly phase: AlarmEvent['phase']
  readonly server: string
  readonly sentence: string
}

/** Runs one program at a time, so that the end of an alarm never overtakes its beginning. */
export class AlarmHook {
  readonly #runner: HookRunner
  /** The first notice is the one whose program runs. */
  readonly #queue: Notice[] = []
  #settings: Settings['hooks'] | undefined

  constructor(node: Node, runner: HookRunner) {
    this.#runner = runner

    node.addEventListener('member', ({ detail }) => {
      const notice = noticeOf(detail)
      if (notice !== undefined) this.add(notice)
    })
    node.addEventListener('alarm', ({ detail: { kind, phase, entity, sentence } }) => {
      const server = node.members().find((member) => member.entity === entity)?.name ?? entity
      this.add({ kind, phase, server, sentence })
    })
  }

  /** Replaces the settings. Without any, no further program is started. */
  use(settings: Settings['hooks'] | undefined): void {
    this.#settings = settings
    if (settings?.onAlarm !== undefined) this.#runner.check(settings.onAlarm)
  }

  add(notice: Notice): void {
    if (this.#settings?.onAlarm === undefined) return
    if (this.#queue.length >= waitingMax) {
      this.#runner.counts.hook_changes_dropped += 1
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
        await this.#runner.run({ program, args, cause: `the alarm ${kind}`, timeLimitS })
      }
      this.#queue.shift()
    }
  }
}

/** A server that is only suspected, restarts or is stopped on purpose needs no administrator. */
function noticeOf({ name, from, to, reason }: MemberEvent): Notice | undefined {
  const about = { kind: 'server-dead', server: name } as const
  if (to === 'dead') {
    const sentence = reason === undefined ? `${name} is dead.` : `${name} is dead: ${reason}.`
    return { ...about, phase: 'begun', sentence }
  }
  if (from !== 'dead') return undefined

  const sentence = to === 'left' ? `${name} has left the cluster.` : `${name} is back.`
  return { ...about, phase: 'over', sentence }
}
