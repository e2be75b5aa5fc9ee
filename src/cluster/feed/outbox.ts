/** The changes of this node that wait for a commit. */
import { withdrawn, type Change, type Key } from './segment.ts'

/** A longer backlog of overwritten values or missing updates is reduced to its last values. */
export const backlogMax = 64

/** How much a commit can still write. */
export class Budget {
  #changes: number
  #characters: number

  constructor({ changes, characters }: { readonly changes: number; readonly characters: number }) {
    this.#changes = changes
    this.#characters = characters
  }

  get isLeft(): boolean {
    return this.#changes > 0 && this.#characters > 0
  }

  spend({ key, text }: Change): void {
    this.#changes -= 1
    this.#characters -= key.length + text.length
  }
}

interface Waiting extends Change {
  text: string
  /** No transaction has a key twice, so that readers see every value. */
  readonly transaction: number
}

export class Outbox {
  /** In their order. */
  readonly #changes: Waiting[] = []
  /** The last change by channel and key. One map would have to join both names for each look-up. */
  readonly #last = new Map<string, Map<string, Waiting>>()
  #transaction = 0
  #overwrittenCount = 0

  get size(): number {
    return this.#changes.length
  }

  /** Undefined if no change of the key waits. */
  textOf(channel: string, key: string): string | undefined {
    return this.#last.get(channel)?.get(key)?.text
  }

  /** The keys that get an entry. */
  keys(): Key[] {
    const last = [...this.#last.values()].flatMap((changes) => [...changes.values()])
    return last.filter(({ text }) => text !== withdrawn)
  }

  add(channel: string, key: string, text: string): void {
    let last = this.#last.get(channel)
    if (last === undefined) {
      last = new Map()
      this.#last.set(channel, last)
    }

    const before = last.get(key)
    if (before !== undefined) {
      this.#overwrittenCount += 1
      if (this.#overwrittenCount > backlogMax) {
        before.text = text
        return
      }
      if (before.transaction === this.#transaction) this.#transaction += 1
    }

    const change = { channel, key, text, transaction: this.#transaction }
    last.set(key, change)
    this.#changes.push(change)
  }

  /** Like `add`, but overwrites a waiting change of the key, so that no reader sees its value. */
  replace(channel: string, key: string, text: string): void {
    const waiting = this.#last.get(channel)?.get(key)
    if (waiting === undefined) this.add(channel, key, text)
    else waiting.text = text
  }

  /** Takes as many changes as the budget allows, by transaction. */
  take(budget: Budget): Change[][] {
    const transactions = new Map<number, Change[]>()
    let count = 0
    for (const change of this.#changes) {
      if (!budget.isLeft) break
      budget.spend(change)
      count += 1

      const others = transactions.get(change.transaction)
      if (others === undefined) transactions.set(change.transaction, [change])
      else others.push(change)
    }

    this.#remove(count)
    return [...transactions.values()]
  }

  #remove(count: number): void {
    const removed = this.#changes.splice(0, count)
    if (this.size === 0) {
      this.#last.clear()
      this.#overwrittenCount = 0
      return
    }

    for (const change of removed) {
      const last = this.#last.get(change.channel)
      if (last?.get(change.key) === change) last.delete(change.key)
    }
  }
}
