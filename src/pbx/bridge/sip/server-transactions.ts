/**
 * SIP non-INVITE server transactions (RFC 3261, 17.2.2). A retransmitted request is answered with
 * the cached response, and is not processed again.
 */
import type { Address } from '../settings.ts'
import { headerOf, type SipRequest } from './message.ts'

/**
 * Number of completed transactions to remember. A few are enough, because Asterisk has only two
 * publications with one request in flight each, plus occasional MESSAGE requests.
 */
const maxTransactions = 16

export interface Datagram {
  readonly text: string
  readonly to: Address
}

export class ServerTransactions {
  /** The last completed transaction of each Call-ID, oldest first. */
  readonly #completed = new Map<string, { readonly via: string; readonly response: Datagram }>()

  /** Returns the response that was already sent for this request, if it is a retransmission. */
  cachedResponseTo(request: SipRequest): Datagram | undefined {
    const { callId, via } = transactionIdOf(request)
    const transaction = this.#completed.get(callId)
    return transaction?.via === via ? transaction.response : undefined
  }

  complete(request: SipRequest, response: Datagram): void {
    const { callId, via } = transactionIdOf(request)
    this.#completed.delete(callId)
    this.#completed.set(callId, { via, response })

    for (const oldestCallId of this.#completed.keys()) {
      if (this.#completed.size <= maxTransactions) break
      this.#completed.delete(oldestCallId)
    }
  }
}

const transactionIdOf = (request: SipRequest): { callId: string; via: string } => ({
  callId: headerOf(request, 'call-id') ?? '',
  via: headerOf(request, 'via') ?? '',
})
