/** The changes of this node that wait for a commit. */
import { withdrawnMarker, type KeyChange, type ChannelKey } from './segment.ts'

/** A longer backlog of overwritten values or missing updates is reduced to its last values. */
export const maxBacklog = 64

/** How much a commit can still write. */
export class CommitBudget {
  #remainingChanges: number
  #remainingCharacters: number

  constructor({ changes, characters }: { readonly changes: number; readonly characters: number }) {
    this.#remainingChanges = changes
    this.#remainingCharacters = characters
  }

  get hasRemaining(): boolean {
    return this.#remainingChanges > 0 && this.#remainingCharacters > 0
  }

  spend({ key, json }: KeyChange): void {
    this.#remainingChanges -= 1
    this.#remainingCharacters -= key.length + json.length
  }
}

interface PendingChange extends KeyChange {
  json: string
  /** No transaction has a key twice, so that readers see every value. */
  readonly transaction: number
}

export class Outbox {
  /** In their order. */
  readonly #pendingChanges: PendingChange[] = []
  /** The last change by channel and key. One map would have to join both names for each look-up. */
  readonly #latestByChannel = new Map<string, Map<string, PendingChange>>()
  #currentTransaction = 0
  #overwrittenCount = 0

  get size(): number {
    return this.#pendingChanges.length
  }

  /** Undefined if no change of the key waits. */
  jsonOf(channel: string, key: string): string | undefined {
    return this.#latestByChannel.get(channel)?.get(key)?.json
  }

  /** The keys that get an entry. */
  keys(): ChannelKey[] {
    const latest = [...this.#latestByChannel.values()].flatMap((changes) => [...changes.values()])
    return latest.filter(({ json }) => json !== withdrawnMarker)
  }

  add(channel: string, key: string, json: string): void {
    let latest = this.#latestByChannel.get(channel)
    if (latest === undefined) {
      latest = new Map()
      this.#latestByChannel.set(channel, latest)
    }

    const previous = latest.get(key)
    if (previous !== undefined) {
      this.#overwrittenCount += 1
      if (this.#overwrittenCount > maxBacklog) {
        previous.json = json
        return
      }
      if (previous.transaction === this.#currentTransaction) this.#currentTransaction += 1
    }

    const change = { channel, key, json, transaction: this.#currentTransaction }
    latest.set(key, change)
    this.#pendingChanges.push(change)
  }

  /** Like `add`, but overwrites a waiting change of the key, so that no reader sees its value. */
  replace(channel: string, key: string, json: string): void {
    const pending = this.#latestByChannel.get(channel)?.get(key)
    if (pending === undefined) this.add(channel, key, json)
    else pending.json = json
  }

  /** Takes as many changes as the budget allows, by transaction. */
  takeTransactions(budget: CommitBudget): KeyChange[][] {
    const transactions = new Map<number, KeyChange[]>()
    let count = 0
    for (const change of this.#pendingChanges) {
      if (!budget.hasRemaining) break
      budget.spend(change)
      count += 1

      const transactionChanges = transactions.get(change.transaction)
      if (transactionChanges === undefined) transactions.set(change.transaction, [change])
      else transactionChanges.push(change)
    }

    this.#removeOldest(count)
    return [...transactions.values()]
  }

  #removeOldest(count: number): void {
    const removed = this.#pendingChanges.splice(0, count)
    if (this.size === 0) {
      this.#latestByChannel.clear()
      this.#overwrittenCount = 0
      return
    }

    for (const change of removed) {
      const latest = this.#latestByChannel.get(change.channel)
      if (latest?.get(change.key) === change) latest.delete(change.key)
    }
  }
}
