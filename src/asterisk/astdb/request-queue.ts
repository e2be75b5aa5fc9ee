/**
 * Runs one AstDB request at a time, because the dialplan can run messages in another order than
 * they were sent. Each key is queued at most once, and nothing is sent unless the link is in step.
 *
 *     idle ── a request is queued ──► busy ── it is done, or times out and is queued again ──► idle
 */
import type { Cancel, Clock } from '../../cluster/environment.ts'
import type { Link } from '../link/link.ts'

const requestTimeoutMs = 5000

export interface AstDbRequest {
  readonly key: string
  /** An urgent request overtakes the others. */
  readonly isUrgent: boolean
  /** Sends the request with the values of this moment. Returns undefined if it is obsolete. */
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
    this.resume()
  }

  /** Sends the next request, if it can. */
  resume(): void {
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
      this.resume()
    })
    if (attempt === undefined) return

    const cancelTimeout = this.clock.after(requestTimeoutMs, () => {
      attempt.onTimeout?.()
      this.requeueCurrent()
      this.resume()
    })
    this.#state = { kind: 'busy', request, cancels: [attempt.cancel, cancelTimeout] }
  }
}
