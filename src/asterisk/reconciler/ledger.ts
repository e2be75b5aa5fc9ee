/**
 * What a node knows of the values in its Asterisk, also over a restart of the node: reports are
 * judged against it.
 */
import type { Journal } from '../storage/journal.ts'
import type { Known } from './report.ts'

const nothing: Known = { told: [] }

export class Mirror {
  readonly #known = new Map<string, Known>()
  readonly #journal: Journal
  readonly #isKept: (key: string) => boolean

  /** `isKept` chooses the keys that go into the journal. */
  constructor(journal: Journal, isKept: (key: string) => boolean = () => true) {
    this.#journal = journal
    this.#isKept = isKept
  }

  async load(): Promise<void> {
    await this.#journal.load()
    for (const key of this.#journal.names()) {
      const known = parse(this.#journal.get(key)!)
      if (known !== undefined) this.#known.set(key, known)
    }
  }

  keys(): string[] {
    return [...this.#known.keys()]
  }

  get(key: string): Known {
    return this.#known.get(key) ?? nothing
  }

  /** The value that Asterisk will have when it has taken all that it was told. */
  expected(key: string): string | undefined {
    const { held, told } = this.get(key)
    return told.at(-1) ?? held
  }

  update(key: string, change: Partial<Known>): void {
    const known = { ...this.get(key), ...change }
    const isEmpty = known.held === undefined && known.told.length === 0 && known.time === undefined
    if (isEmpty) this.#known.delete(key)
    else this.#known.set(key, known)
    if (!isEmpty && this.#isKept(key)) this.#journal.set(key, JSON.stringify(known))
    else this.#journal.delete(key)
  }

  /** Notes a value that goes to Asterisk. */
  tell(key: string, value: string): void {
    this.update(key, { told: [...this.get(key).told.filter((each) => each !== value), value] })
  }
}

/**
 * Undefined for a damaged line. The node then knows nothing of the key, and takes its first report
 * for an old one.
 */
function parse(text: string): Known | undefined {
  try {
    const known = JSON.parse(text) as Known
    return Array.isArray(known.told) ? known : undefined
  } catch {
    return undefined
  }
}
