/** What is wrong between a node and its Asterisk, as messages with a remedy. */
import type { Log } from '../cluster/environment.ts'

export type ProblemKind =
  | 'no-response'
  | 'no-reports'
  | 'asterisk-devicestate-refused'
  | 'asterisk-mwi-refused'
  | 'entity-conflict'
  | 'journal'
  | 'no-dialplan'
  | 'astdb-mismatch'
  | 'insecure-feature'

/** Ends a message whose cause the node cannot see. */
export const setupAdvice = 'To check its configuration, run "lampfield asterisk setup".'

/** A message as the setup itself prints it. */
export const withoutSetupAdvice = (message: string): string =>
  message.replace(` ${setupAdvice}`, '')

export interface ProblemEvent {
  readonly phase: 'begun' | 'over'
  readonly sentence: string
}

export interface ProblemsOptions {
  readonly log: Log
  /** While Asterisk runs on the other server of a pair, `no-response` is not reported. */
  readonly hasActivePartner: () => boolean
  readonly onProblem?: ((event: ProblemEvent) => void) | undefined
}

/** Has the current problems, and logs each when it is raised and when it is cleared. */
export class Problems {
  readonly #options: ProblemsOptions
  readonly #current = new Map<ProblemKind, string>()
  /** The messages that were logged as warnings, and are not resolved yet. */
  readonly #logged = new Set<string>()
  /** The problems that `onProblem` knows, each with its first message. */
  readonly #announced = new Map<ProblemKind, string>()

  constructor(options: ProblemsOptions) {
    this.#options = options
  }

  /** Each message is listed once, because both links usually have the same problem. */
  get messages(): string[] {
    const reported = [...this.#current].filter(
      ([kind]) => kind !== 'no-response' || !this.#options.hasActivePartner(),
    )
    return [...new Set(reported.map(([, message]) => message))]
  }

  has(kind: ProblemKind): boolean {
    return this.#current.has(kind)
  }

  raise(kind: ProblemKind, message: string): void {
    const before = this.#current.get(kind)
    if (message === before) return

    this.#current.set(kind, message)
    if (before !== undefined) this.#logResolved(before)
    this.#logRaised(message)
    this.#announce(kind)
  }

  clear(kind: ProblemKind): void {
    const before = this.#current.get(kind)
    if (before === undefined) return

    this.#current.delete(kind)
    this.#logResolved(before)
    this.#announce(kind)
  }

  #logRaised(message: string): void {
    if (this.#logged.has(message) || !this.messages.includes(message)) return
    this.#logged.add(message)
    this.#options.log.warn(`asterisk: ${message}`)
  }

  #logResolved(message: string): void {
    if (!this.#logged.has(message) || this.messages.includes(message)) return
    this.#logged.delete(message)
    this.#options.log.info(`asterisk: Resolved: ${message}`)
  }

  /** `onProblem` gets one beginning and one end, even if the message changes in between. */
  #announce(kind: ProblemKind): void {
    const { onProblem } = this.#options
    const message = this.#current.get(kind)
    const announced = this.#announced.get(kind)
    const isReported = message !== undefined && this.#logged.has(message)

    if (isReported && announced === undefined) {
      this.#announced.set(kind, message)
      onProblem?.({ phase: 'begun', sentence: message })
    } else if (!isReported && announced !== undefined) {
      this.#announced.delete(kind)
      onProblem?.({ phase: 'over', sentence: announced })
    }
  }
}
