/**
 * SIP non-INVITE client transactions (RFC 3261, 17.1.2). A request is retransmitted until its final
 * response arrives. There is no transaction timeout (timer F): the caller decides when Asterisk is
 * down, and cancels the request.
 */
import { randomUUID } from 'node:crypto'
import type { Cancel } from '../../../engine/basics/abort.ts'
import type { Clock } from '../../../engine/basics/clock.ts'
import { formatAddress, type Address } from '../settings.ts'
import { formatSip, headerOf, type SipRequest, type SipResponse } from './message.ts'

/** Delay before the first retransmission of a SIP request. */
const timerT1Ms = 500
/**
 * Delay before the second retransmission of a SIP request, and before each later one. RFC 3261
 * backs off to 4 s, but a shorter delay is fine because Asterisk normally runs on the same machine.
 */
const timerT2Ms = 1000

interface Transaction {
  readonly datagram: string
  readonly onResponse: (response: SipResponse) => void
  cancelTimer?: Cancel
}

export class ClientTransactions {
  /** Pending transactions, by the branch parameter of their Via header. */
  readonly #transactions = new Map<string, Transaction>()
  readonly #branchPrefix = `z9hG4bK${randomUUID()}`
  #startedCount = 0

  constructor(
    readonly sentBy: Address,
    readonly clock: Clock,
    readonly send: (datagram: string) => void,
  ) {}

  get size(): number {
    return this.#transactions.size
  }

  start(request: SipRequest, onResponse: (response: SipResponse) => void): Cancel {
    this.#startedCount += 1
    const branch = `${this.#branchPrefix}-${this.#startedCount}`
    const via = `SIP/2.0/UDP ${formatAddress(this.sentBy)};rport;branch=${branch}`
    const datagram = formatSip(
      `${request.method} ${request.uri} SIP/2.0`,
      [['via', via], ['max-forwards', '70'], ...request.headers],
      request.body,
    )

    const transaction = { datagram, onResponse }
    this.#transactions.set(branch, transaction)
    this.#transmit(transaction, timerT1Ms)
    return () => this.#terminate(branch)
  }

  onResponse(response: SipResponse): void {
    const [, branch = ''] = /;branch=([^;,\s]+)/.exec(headerOf(response, 'via') ?? '') ?? []
    const transaction = this.#transactions.get(branch)
    if (transaction === undefined || response.status < 200) return

    this.#terminate(branch)
    transaction.onResponse(response)
  }

  retransmitAll(): void {
    for (const transaction of this.#transactions.values()) this.#transmit(transaction, timerT1Ms)
  }

  terminateAll(): void {
    for (const branch of this.#transactions.keys()) this.#terminate(branch)
  }

  #transmit(transaction: Transaction, intervalMs: number): void {
    this.send(transaction.datagram)
    transaction.cancelTimer?.()
    transaction.cancelTimer = this.clock.after(intervalMs, () =>
      this.#transmit(transaction, timerT2Ms),
    )
  }

  #terminate(branch: string): void {
    this.#transactions.get(branch)?.cancelTimer?.()
    this.#transactions.delete(branch)
  }
}
