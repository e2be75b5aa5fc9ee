/** The queue of states for Asterisk. The states of one key arrive in order. */
import { isSuccess } from '../sip/message.ts'
import { Publication, type PublicationOptions } from '../sip/publication.ts'
import type { StateMessage } from './state-message.ts'

/** With this many states in the queue, a new one replaces the queued states of its key. */
const coalesceThreshold = 500

/** A publication has one request in flight. Four carry as much as Asterisk can process. */
const concurrentPublications = 4

interface QueuedState {
  readonly key: string
  readonly message: StateMessage
  readonly onDelivered: (() => void) | undefined
}

export class StatePublisher {
  /** The number of states that Asterisk has accepted. */
  deliveredCount = 0
  /** The states of each key, oldest first. No list is empty. */
  readonly #queues = new Map<string, QueuedState[]>()
  readonly #keysInFlight = new Set<string>()
  #publications: Publication[] = []
  #queuedCount = 0

  /** The publisher closes itself before it calls `onRefused`. */
  constructor(
    private readonly options: PublicationOptions,
    private readonly onRefused: () => void,
  ) {}

  /** A closed publisher drops all states. */
  get isOpen(): boolean {
    return this.#publications.length > 0
  }

  /** The number of states that Asterisk has not accepted yet. */
  get pendingCount(): number {
    return this.#queuedCount + this.#keysInFlight.size
  }

  /** Begins with new publications and an empty queue. */
  open(): void {
    this.close()
    this.#publications = Array.from(
      { length: concurrentPublications },
      () => new Publication(this.options),
    )
  }

  close(): void {
    for (const publication of this.#publications) publication.cancel()
    this.#publications = []
    this.#queues.clear()
    this.#keysInFlight.clear()
    this.#queuedCount = 0
  }

  /** Calls `onDelivered` when Asterisk accepts the state, unless a newer one of the key waits. */
  send(key: string, message: StateMessage, onDelivered?: () => void): void {
    if (!this.isOpen) return

    const queue = this.#queues.get(key) ?? []
    if (this.#queuedCount >= coalesceThreshold) {
      this.#queuedCount -= queue.length
      queue.length = 0
    }
    queue.push({ key, message, onDelivered })
    this.#queues.set(key, queue)
    this.#queuedCount += 1

    this.#drain()
  }

  #drain(): void {
    for (const publication of this.#publications) {
      if (publication.isBusy) continue
      const state = this.#dequeue()
      if (state === undefined) return
      this.#deliver(state, publication)
    }
  }

  #deliver({ key, message, onDelivered }: QueuedState, publication: Publication): void {
    this.#keysInFlight.add(key)
    publication.publish(message, (response) => {
      this.#keysInFlight.delete(key)
      if (!isSuccess(response)) {
        this.close()
        this.onRefused()
        return
      }

      this.deliveredCount += 1
      if (!this.#queues.has(key)) onDelivered?.()
      this.#drain()
    })
  }

  /** Serves the keys round-robin, so that a busy key does not delay the others. */
  #dequeue(): QueuedState | undefined {
    for (const [key, queue] of this.#queues) {
      if (this.#keysInFlight.has(key)) continue

      this.#queues.delete(key)
      if (queue.length > 1) this.#queues.set(key, queue)
      this.#queuedCount -= 1
      return queue.shift()
    }
    return undefined
  }
}
