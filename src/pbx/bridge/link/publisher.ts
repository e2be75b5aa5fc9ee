/**
 * Queues device states or mailbox counts, and sends them to Asterisk as SIP PUBLISH requests. The
 * states of one device or mailbox are delivered in order, but if the queue grows long, a new state
 * replaces the older ones that are still waiting.
 */
import type { Cancel } from '../../../engine/basics/abort.ts'
import type { Clock } from '../../../engine/basics/clock.ts'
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

/**
 * The token bucket of a paced publisher: 100 states at once, and then about 140 a second. Asterisk
 * accepts mailbox counts faster than it can notify the phones, and ignores all new SIP requests while
 * 500 notifications wait. With 5,000 phones, a count can cost it over 4 ms of CPU time, so this rate
 * leaves it part of a core for other requests.
 */
const pacing = { burst: 100, intervalMs: 7 }

export interface StatePublisherOptions extends PublicationOptions {
  readonly clock: Clock
  /**
   * Whether to limit the rate of states. A paced publisher sends the most recently changed key first,
   * so that a single change does not wait for a backlog.
   */
  readonly isPaced: boolean
}

export interface SendOptions {
  /** Called when Asterisk accepts the state, unless a newer state of the key is queued by then. */
  readonly onDelivered?: (() => void) | undefined
  /** Whether a paced publisher sends this state only when no other kind of state is waiting. */
  readonly canWait?: boolean
}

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
  /**
   * The keys of a paced publisher in the order of their changes, with a separate list for states
   * that can wait. Invariant: every key of `#queues` is in a list. The lists may also have
   * duplicates, and keys that are no longer queued.
   */
  #changedKeys: Record<'urgent' | 'canWait', string[]> = { urgent: [], canWait: [] }
  /** When the token bucket will be full again. Each state moves this time further ahead. */
  #bucketFullAt = Number.NEGATIVE_INFINITY
  /** Cancels the wait for the next token. Undefined unless states are waiting for a token. */
  #cancelPause: Cancel | undefined

  /** `onRefused` is called when Asterisk rejects a state, after the publisher has closed itself. */
  constructor(
    private readonly options: StatePublisherOptions,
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
    this.#changedKeys = { urgent: [], canWait: [] }
    this.#cancelPause?.()
    this.#cancelPause = undefined
  }

  /** Queues a state for Asterisk. */
  send(key: string, message: StateMessage, { onDelivered, canWait }: SendOptions = {}): void {
    if (!this.isOpen) return

    const queue = this.#queues.get(key) ?? []
    if (this.#queuedCount >= coalesceThreshold || this.#cancelPause !== undefined) {
      this.#queuedCount -= queue.length
      queue.length = 0
    }
    queue.push({ key, message, onDelivered })
    this.#queues.set(key, queue)
    this.#queuedCount += 1
    if (this.options.isPaced) this.#changedKeys[canWait ? 'canWait' : 'urgent'].push(key)

    this.#drain()
  }

  #drain(): void {
    for (const publication of this.#publications) {
      if (publication.isBusy) continue
      const key = this.#nextKey()
      if (key === undefined) return
      if (this.options.isPaced && !this.#takeTokenOrPause()) return
      this.#deliver(this.#dequeue(key), publication)
    }
  }

  /** Takes a token from the bucket. If there is none, drains the queue later, and returns false. */
  #takeTokenOrPause(): boolean {
    if (this.#cancelPause !== undefined) return false

    const { clock } = this.options
    const now = clock.now()
    const waitMs = this.#bucketFullAt - (pacing.burst - 1) * pacing.intervalMs - now
    if (waitMs <= 0) {
      this.#bucketFullAt = Math.max(this.#bucketFullAt, now) + pacing.intervalMs
      return true
    }

    this.#cancelPause = clock.after(Math.ceil(waitMs), () => {
      this.#cancelPause = undefined
      this.#drain()
    })
    return false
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

  #nextKey(): string | undefined {
    if (!this.options.isPaced) return this.#oldestKey()
    const { urgent, canWait } = this.#changedKeys
    return this.#newestKeyIn(urgent) ?? this.#newestKeyIn(canWait)
  }

  /** Returns the key that has waited longest, of those that have no request in flight. */
  #oldestKey(): string | undefined {
    for (const key of this.#queues.keys()) {
      if (!this.#keysInFlight.has(key)) return key
    }
    return undefined
  }

  /** Returns the queued key that changed last, of those that have no request in flight. */
  #newestKeyIn(changedKeys: string[]): string | undefined {
    for (let index = changedKeys.length - 1; index >= 0; index -= 1) {
      const key = changedKeys[index]!
      if (!this.#queues.has(key)) changedKeys.splice(index, 1)
      else if (!this.#keysInFlight.has(key)) return key
    }
    return undefined
  }

  /**
   * Removes and returns the oldest state of a queued key. The key moves to the end of `#queues`, so
   * that a busy device does not delay the others.
   */
  #dequeue(key: string): QueuedState {
    const queue = this.#queues.get(key)!
    this.#queues.delete(key)
    if (queue.length > 1) this.#queues.set(key, queue)
    this.#queuedCount -= 1
    return queue.shift()!
  }
}
