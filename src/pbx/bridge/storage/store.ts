/**
 * The set of files in which a node persists what it knows about its Asterisk, such as the states
 * that it has sent to Asterisk and the values that Asterisk last reported.
 */
import type { Clock } from '../../../engine/basics/clock.ts'
import type { Log } from '../../../engine/basics/log.ts'
import type { ProblemTracker } from '../problems.ts'
import { isSystemError, type Files } from './files.ts'
import { Journal } from './journal.ts'
import { SavedStates } from './saved-states.ts'
import { SentStates } from './sent-states.ts'

export interface BridgeStoreOptions {
  /** Path prefix for all of the store's files. If undefined, nothing is persisted. */
  readonly path: string | undefined
  readonly files: Files
  readonly problems: ProblemTracker
  readonly clock: Clock
  readonly log: Log
}

export class BridgeStore {
  readonly sentStates: SentStates
  readonly savedStates: SavedStates
  /**
   * Persists the state that Asterisk last reported for each device that Asterisk does not control
   * itself: devices set by a program, and switches.
   */
  readonly deviceJournal: Journal
  /** Persists the voicemail counts that Asterisk last reported. */
  readonly mailboxJournal: Journal
  /** Persists the last known values of AstDB keys. */
  readonly astDbJournal: Journal
  /** Persists the entity ID that the node adopted from Asterisk, keyed by the node's default ID. */
  readonly adoptedEntityIds: Journal
  /** Persists the entity IDs that a spare takes for its main server, keyed by the setting `copy_of`. */
  readonly mainEntityIds: Journal
  readonly #journals: Journal[] = []
  /** File name suffixes of the journals whose last read or write failed. */
  readonly #failingSuffixes = new Set<string>()

  constructor(private readonly options: BridgeStoreOptions) {
    const { files, clock, log } = options

    this.sentStates = new SentStates(this.#addJournal(''))
    this.savedStates = new SavedStates(this.#pathOf('.own'), files, clock, log)
    this.deviceJournal = this.#addJournal('.steered')
    this.mailboxJournal = this.#addJournal('.counted')
    this.astDbJournal = this.#addJournal('.switched')
    this.adoptedEntityIds = this.#addJournal('.entities')
    this.mainEntityIds = this.#addJournal('.main')
  }

  async load(): Promise<void> {
    await Promise.all(this.#journals.map((journal) => journal.load()))
  }

  retryFailedWrites(): void {
    for (const journal of this.#journals) journal.retryFailedWrite()
  }

  /** Waits for the pending writes of all journals to finish. */
  async close(): Promise<void> {
    await Promise.all(this.#journals.map((journal) => journal.close()))
  }

  #pathOf(suffix: string): string | undefined {
    const { path } = this.options
    return path === undefined ? undefined : path + suffix
  }

  #addJournal(suffix: string): Journal {
    const journal = new Journal({
      path: this.#pathOf(suffix),
      files: this.options.files,
      onWritten: () => this.#onWritten(suffix),
      onError: (error) => this.#onError(suffix, error),
    })
    this.#journals.push(journal)
    return journal
  }

  /**
   * Raises the `journal` problem after a failed read or write. All journals are on the same disk,
   * so they share one problem, which is cleared once every failing journal has been written again.
   */
  #onError(suffix: string, error: Error): void {
    const { problems, log } = this.options
    const { message, stack } = error
    if (!isSystemError(error) && !this.#failingSuffixes.has(suffix)) {
      log.error(`asterisk: internal error in a journal: ${message}`, { stack })
    }

    this.#failingSuffixes.add(suffix)
    if (problems.has('journal')) return

    problems.raise('journal', {
      message: `After a crash of this node, lamps may stay on in Asterisk: ${message}.`,
    })
  }

  #onWritten(suffix: string): void {
    this.#failingSuffixes.delete(suffix)
    if (this.#failingSuffixes.size === 0) this.options.problems.clear('journal')
  }
}
