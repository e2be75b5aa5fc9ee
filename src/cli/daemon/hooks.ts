/** Runs a program when the cluster state of a device changes. */
import { execFile, type ExecFileException } from 'node:child_process'
import { promisify } from 'node:util'
import type { Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import type { ChangeEvent } from '../../cluster/views.ts'
import { matcher } from '../../model/name.ts'
import { hookFault } from './hook-file.ts'
import type { Settings } from '../configuration/settings.ts'

/** Devices whose changes can wait for a free place. Changes of further devices are dropped. */
const waitingMax = 10_000

/** What a program sees of the environment of this process. */
const inherited = /^(PATH|HOME|USER|LANG|LC_.*|TZ)$/

export class Hooks {
  readonly #log: Log
  readonly #dataDirectory: string
  readonly #counts = { hook_runs: 0, hook_failures: 0, hook_changes_dropped: 0 }
  /** The next run of each device. Changes that come meanwhile are combined into it. */
  readonly #waiting = new Map<string, ChangeEvent>()
  /** A device has one run at a time, so that its changes are reported in order. */
  readonly #running = new Set<string>()
  #settings: Settings['hooks'] | undefined
  #matches: (key: string) => boolean = () => false

  constructor(node: Node, log: Log, dataDirectory: string) {
    this.#log = log
    this.#dataDirectory = dataDirectory
    node.addEventListener('change', ({ detail }) => this.#add(detail))
  }

  /** Replaces the settings. Without any, no further program is started. */
  use(settings: Settings['hooks'] | undefined): void {
    this.#settings = settings
    this.#matches = matcher(...(settings?.pattern ?? []))
    if (settings?.onChange === undefined) return this.#waiting.clear()
    const fault = hookFault(settings.onChange)
    if (fault !== undefined) this.#log.warn(`the hook ${settings.onChange} cannot run: ${fault}`)
  }

  /** Counters for the metrics. */
  counts(): Readonly<Record<string, number>> {
    return this.#counts
  }

  #add(change: ChangeEvent): void {
    const { channel, key } = change
    const isWanted =
      this.#settings?.onChange !== undefined &&
      this.#settings.channel.some((name) => name === channel) &&
      this.#matches(key)
    if (!isWanted) return
    const id = `${channel} ${key}`
    const earlier = this.#waiting.get(id)
    if (earlier === undefined && this.#waiting.size >= waitingMax)
      this.#counts.hook_changes_dropped += 1
    else this.#waiting.set(id, { ...change, before: (earlier ?? change).before })
    this.#next()
  }

  #next(): void {
    const { onChange, concurrency = 0, timeLimitS = 0 } = this.#settings ?? {}
    for (const [id, change] of this.#waiting) {
      if (onChange === undefined || this.#running.size >= concurrency) return
      if (this.#running.has(id)) continue
      this.#waiting.delete(id)
      this.#running.add(id)
      this.#counts.hook_runs += 1
      void this.#run(onChange, id, change, timeLimitS)
    }
  }

  async #run(program: string, id: string, change: ChangeEvent, timeLimitS: number): Promise<void> {
    const args = [change.channel, change.key, argument(change.before), argument(change.after)]
    const env = {
      ...Object.fromEntries(Object.entries(process.env).filter(([name]) => inherited.test(name))),
      LAMPFIELD_DATA_DIR: this.#dataDirectory,
    }
    try {
      // Some failures are thrown at once, such as that of a file that is being written.
      await promisify(execFile)(program, args, {
        env,
        timeout: timeLimitS * 1000,
        killSignal: 'SIGKILL',
      })
    } catch (error) {
      const { killed, stderr = '', message } = error as ExecFileException
      const seen =
        killed === true
          ? `it took longer than ${timeLimitS} s`
          : stderr.trim().slice(0, 500) || message
      this.#counts.hook_failures += 1
      this.#log.error(`the hook ${program} failed for ${id}: ${hookFault(program) ?? seen}`)
    }
    this.#running.delete(id)
    this.#next()
  }
}

/** Device states as they are, other values as JSON, and nothing as an empty argument. */
function argument(value: unknown): string {
  if (value === undefined) return ''
  return typeof value === 'string' ? value : JSON.stringify(value)
}
