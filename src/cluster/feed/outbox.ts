/** The changes of this node that wait for a commit. */
import { deleted, type Change, type Key } from './segment.ts'

/**
 * With more overwritten values or missing updates than this waiting, only the last value of each
 * key is reported.
 */
export const backlogMax = 64

/** How much a commit can still write. */
export interface Room {
  changes: number
  characters: number
}

export const hasRoom = (room: Room): boolean => room.changes > 0 && room.characters > 0

/** Takes the room for one change. */
export function fill(room: Room, { key, text }: Change): void {
  room.changes -= 1
  room.characters -= key.length + text.length
}

interface Waiting extends Change {
  text: string
  /** No transaction has a key twice, so that readers see every value. */
  readonly transaction: number
}

export class Outbox {
  /** In their order. */
  #changes: Waiting[] = []
  /**
   * The last one of each channel and key. One map would have to join both names for each look-up.
   */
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

  /** Those that get an entry. */
  keys(): Key[] {
    return [...this.#last.values()].flatMap((changes) =>
      [...changes.values()].filter(({ text }) => text !== deleted),
    )
  }

  add(channel: string, key: string, text: string): void {
    const last = this.#last.get(channel) ?? this.#last.set(channel, new Map()).get(channel)!
    const before = last.get(key)
    if (before !== undefined) this.#overwrittenCount += 1
    if (before !== undefined && this.#overwrittenCount > backlogMax)
      return void (before.text = text)
    if (before?.transaction === this.#transaction) this.#transaction += 1
    const change = { channel, key, text, transaction: this.#transaction }
    last.set(key, change)
    this.#changes.push(change)
  }

  /** Takes as many changes as there is room for, by transaction. */
  take(room: Room): Change[][] {
    const transactions: Waiting[][] = []
    let count = 0
    for (; count < this.#changes.length && hasRoom(room); count += 1) {
      const change = this.#changes[count]!
      if (change.transaction !== this.#changes[count - 1]?.transaction) transactions.push([])
      transactions.at(-1)!.push(change)
      fill(room, change)
    }
    const taken = this.#changes.splice(0, count)
    if (this.size === 0) {
      this.#last.clear()
      this.#overwrittenCount = 0
    } else {
      for (const change of taken) {
        const last = this.#last.get(change.channel)!
        if (last.get(change.key) === change) last.delete(change.key)
      }
    }
    return transactions
  }
}
