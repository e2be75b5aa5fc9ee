/**
 * A queue for the node's requests that may write to AstDB. They are sent one at a time, because
 * Asterisk may run concurrent requests out of order. Each AstDB key is queued at most once. After
 * connecting, nothing is sent until Asterisk has reported all of its current device states.
 *
 * ```text
 * idle ── a request is queued ──► busy ── it completes, or times out and is requeued ──► idle
 * ```
 */
import type { Cancel } from '../../../engine/basics/abort.ts'
import type { Clock } from '../../../engine/basics/clock.ts'
import type { Link } from '../link/link.ts'

const requestTimeoutMs = 5000

export interface AstDbRequest {
  readonly key: string
  /** Whether the request is sent ahead of all non-urgent requests. */
  readonly isUrgent: boolean
  /**
   * Sends the request, and calls `done` on completion. The value to write is chosen now, because it
   * may have changed while the request was queued. If the request is no longer needed, sends
   * nothing and returns undefined.
   */
  send(done: () => void): RequestAttempt | undefined
}

export interface RequestAttempt {
  readonly cancel: Cancel
  readonly onTimeout?: () => void
}

type QueueState =
  | { readonly kind: 'idle' }
  | { readonly kind: 'busy'; readonly request: AstDbRequest; readonly cancels: readonly Cancel[] }
  | { readonly kind: 'stopped' }

export class RequestQueue {
  readonly #queued = new Map<string, AstDbRequest>()
  #state: QueueState = { kind: 'idle' }

  constructor(
    readonly link: Link,
    readonly clock: Clock,
  ) {}

  has(key: string): boolean {
    return this.#queued.has(key)
  }

  add(request: AstDbRequest): void {
    this.#queued.set(request.key, request)
    this.sendNext()
  }

  /**
   * Sends the next queued AstDB request. Does nothing while another request is in flight, or while
   * the link to Asterisk is down or catching up.
   */
  sendNext(): void {
    while (this.#state.kind === 'idle' && this.link.isInStep) {
      const queued = [...this.#queued.values()]
      const next = queued.find(({ isUrgent }) => isUrgent) ?? queued[0]
      if (next === undefined) return

      this.#queued.delete(next.key)
      this.#send(next)
    }
  }

  /** Cancels the request in flight, and puts it back into the queue. */
  requeueCurrent(): void {
    if (this.#state.kind !== 'busy') return
    const { request } = this.#state
    this.#queued.set(request.key, request)
    this.dropCurrent()
  }

  dropCurrent(): void {
    if (this.#state.kind !== 'busy') return
    for (const cancel of this.#state.cancels) cancel()
    this.#state = { kind: 'idle' }
  }

  stop(): void {
    this.dropCurrent()
    this.#state = { kind: 'stopped' }
  }

  #send(request: AstDbRequest): void {
    const attempt = request.send(() => {
      this.dropCurrent()
      this.sendNext()
    })
    if (attempt === undefined) return

    const cancelTimeout = this.clock.after(requestTimeoutMs, () => {
      attempt.onTimeout?.()
      this.requeueCurrent()
      this.sendNext()
    })
    this.#state = { kind: 'busy', request, cancels: [attempt.cancel, cancelTimeout] }
  }
}
