/** What is wrong between a node and its Asterisk, as sentences with the remedy. */
import type { Log } from '../cluster/environment.ts'
import type { EventPackage } from './link/state-message.ts'

/** An event package stands for the problem that Asterisk refuses it. */
export type Problem =
  | 'silent'
  | 'mute'
  | 'entity'
  | 'journal'
  | 'dialplan'
  | 'difference'
  | 'follow'
  | EventPackage

export interface ProblemEvent {
  readonly phase: 'begun' | 'over'
  readonly sentence: string
}

/** Keeps the present problems, and logs each when it begins and when it ends. */
export class Problems {
  readonly #present = new Map<Problem, string>()
  /** The sentences whose beginning is in the log. */
  readonly #logged = new Set<string>()
  /** The problems whose beginning the listener has got, with the sentence of that time. */
  readonly #announced = new Map<Problem, string>()
  /** The file name endings of the journals that cannot be written. */
  readonly #failingJournals = new Set<string>()

  constructor(
    readonly log: Log,
    /** On the standby server of a pair, a silent Asterisk is not reported. */
    readonly isStandby: () => boolean,
    readonly listener?: (event: ProblemEvent) => void,
  ) {}

  /** Each sentence is listed once, because both links usually have the same problem. */
  get sentences(): string[] {
    const reported = [...this.#present].filter(
      ([problem]) => problem !== 'silent' || !this.isStandby(),
    )
    return [...new Set(reported.map(([, sentence]) => sentence))]
  }

  has(problem: Problem): boolean {
    return this.#present.has(problem)
  }

  /** Without a sentence, the problem is over. */
  set(problem: Problem, sentence: string | undefined): void {
    const before = this.#present.get(problem)
    if (sentence === before) return

    if (sentence === undefined) this.#present.delete(problem)
    else this.#present.set(problem, sentence)

    const { sentences } = this
    if (before !== undefined && !sentences.includes(before) && this.#logged.has(before)) {
      this.#logged.delete(before)
      this.log.info(`asterisk: This is over: ${before}`)
    }
    if (sentence !== undefined && sentences.includes(sentence) && !this.#logged.has(sentence)) {
      this.#logged.add(sentence)
      this.log.warn(`asterisk: ${sentence}`)
    }
    this.#announce(problem, sentence)
  }

  /** The listener gets one beginning and one end, also if the sentence changes in between. */
  #announce(problem: Problem, sentence: string | undefined): void {
    const announced = this.#announced.get(problem)
    const isReported = sentence !== undefined && this.#logged.has(sentence)

    if (isReported && announced === undefined) {
      this.#announced.set(problem, sentence)
      this.listener?.({ phase: 'begun', sentence })
    } else if (!isReported && announced !== undefined) {
      this.#announced.delete(problem)
      this.listener?.({ phase: 'over', sentence: announced })
    }
  }

  /**
   * All journals share a disk. So they have one problem, from the first failure until all are
   * written again.
   */
  noteJournal(ending: string, error: Error | undefined): void {
    if (error === undefined) this.#failingJournals.delete(ending)
    else this.#failingJournals.add(ending)

    if (this.#failingJournals.size === 0) this.set('journal', undefined)
    else if (error !== undefined && !this.has('journal')) {
      this.set(
        'journal',
        `After a crash of this node, lamps may stay on in Asterisk: ${error.message}.`,
      )
    }
  }
}
