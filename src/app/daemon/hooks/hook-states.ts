/**
 * Remembers the state that the `on_change` hook last got for each key, so that the next process can
 * find what has changed meanwhile. Each change appends one line to a journal, so saving is cheap
 * with any number of states, and a power cut loses only the last lines.
 */
import { join } from 'node:path'
import type { Log } from '../../../engine/basics/log.ts'
import { systemFiles } from '../../../pbx/bridge/storage/files.ts'
import { Journal } from '../../../pbx/bridge/storage/journal.ts'

/** The flags in the journal. Unlike the ID of a key, a flag has no space. */
const flags = { known: 'known', initialRunsDue: 'initial-runs-due' }

const failureMessage = 'on_change will miss the changes that happen while this node is down'

export class HookStates {
  readonly #journal: Journal

  constructor(dataDirectory: string, log: Log) {
    let hasWarned = false
    this.#journal = new Journal({
      path: join(dataDirectory, 'hook.journal'),
      files: systemFiles,
      onWritten: () => (hasWarned = false),
      onError({ message }) {
        if (!hasWarned) log.warn(`${failureMessage}: ${message}`)
        hasWarned = true
      },
    })
  }

  /** Whether the states were recorded. They are not while no hook is configured. */
  get areKnown(): boolean {
    return this.#journal.has(flags.known)
  }

  /** Whether the previous process stopped before the hook had run for all unchanged states. */
  get areInitialRunsDue(): boolean {
    return this.#journal.has(flags.initialRunsDue)
  }

  load(): Promise<void> {
    return this.#journal.load()
  }

  ids(): string[] {
    return this.#journal.entries().flatMap(([id]) => (id.includes(' ') ? id : []))
  }

  /**
   * Returns the states that may be in effect for a key, where an empty string means none. While the
   * hook handles a change, these are the old and the new state.
   */
  get(id: string): string[] {
    return this.#journal.get(id)?.split('|') ?? ['']
  }

  set(id: string, states: readonly string[]): void {
    const text = states.join('|')
    if (text === '') this.#journal.delete(id)
    else this.#journal.set(id, text)
  }

  /** Replaces all states, or forgets them if `states` is undefined. */
  reset(states: ReadonlyMap<string, string> | undefined): void {
    for (const [key] of this.#journal.entries()) this.#journal.delete(key)
    if (states === undefined) return

    for (const [id, state] of states) this.set(id, [state])
    this.#journal.set(flags.known)
  }

  close({ areInitialRunsDue }: { readonly areInitialRunsDue: boolean }): Promise<void> {
    if (areInitialRunsDue) this.#journal.set(flags.initialRunsDue)
    else this.#journal.delete(flags.initialRunsDue)
    this.#journal.retryFailedWrite()
    return this.#journal.close()
  }
}
