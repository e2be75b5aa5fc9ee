/**
 * Queues device states or mailbox counts, and sends them to Asterisk as SIP PUBLISH requests. The
 * states of one device or mailbox are delivered in order, but if the queue grows long, a new state
 * replaces the older ones that are still waiting.
 */
import { isSuccess } from '../sip/message.ts'
import { Publication, type PublicationOptions } from '../sip/publication.ts'
import type { StateMessage } from './state-message.ts'

/**
 * Once this many states are queued in total, a new state replaces the queued states of the same
 * device or mailbox, instead of waiting behind them.
 */
const coalesceThreshold = 500

/**
 * Number of SIP publications used in parallel. Each allows only one request in flight, and four are
 * enough to saturate Asterisk.
 */
const concurrentPublications = 4

interface QueuedState {
  readonly key: string
  readonly message: StateMessage
  readonly onDelivered: (() => void) | undefined
}

export class StatePublisher {
  /** The number of states that this publisher has sent and Asterisk has accepted. */
  deliveredCount = 0
  /** The queued states of each key, oldest first. Invariant: no list in the map is empty. */
  readonly #queues = new Map<string, QueuedState[]>()
  readonly #keysInFlight = new Set<string>()
  #publications: Publication[] = []
  #queuedCount = 0

  /** `onRefused` is called when Asterisk rejects a state, after the publisher has closed itself. */
  constructor(
    private readonly options: PublicationOptions,
    private readonly onRefused: () => void,
  ) {}

  /** Whether the publisher accepts states. While it is closed, `send` silently drops them. */
  get isOpen(): boolean {
    return this.#publications.length > 0
  }

  /** The number of states that are queued or in flight. */
  get pendingCount(): number {
    return this.#queuedCount + this.#keysInFlight.size
  }

  /** Opens the publisher with fresh SIP publications, discarding any queued states. */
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

  /**
   * Queues a state for Asterisk. `onDelivered` is called when Asterisk accepts the state, unless a
   * newer state for the same key has been queued by then.
   */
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

  /**
   * Removes and returns the next state whose key has no request in flight. Keys are served
   * round-robin, so that a busy key does not delay the others.
   */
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
