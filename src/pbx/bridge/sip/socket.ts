/** The UDP socket over which the node exchanges SIP requests and responses with Asterisk. */
import type { Cancel } from '../../../engine/basics/abort.ts'
import { every } from '../../../engine/basics/clock.ts'
import type { Log } from '../../../engine/basics/log.ts'
import type { Node } from '../../../engine/node/node.ts'
import { LampfieldError } from '../../../engine/model/error.ts'
import { formatAddress, type Address } from '../settings.ts'
import { ClientTransactions } from './client-transactions.ts'
import {
  formatResponse,
  isInitialPublish,
  parseSip,
  type SipRequest,
  type SipResponse,
} from './message.ts'
import { Peer, type PeerOptions } from './peer.ts'
import { ServerTransactions, type Datagram } from './server-transactions.ts'
import type { UdpSocket } from './udp.ts'

/**
 * How often, and for how long, to resend the response to Asterisk's first PUBLISH. A booting
 * Asterisk sends that request, but drops all incoming packets, including the response. Asterisk
 * retries only after 0.5, 1, 2 and 4 s, so resending the response connects sooner. The timeout
 * matches that of Asterisk's SIP transaction (timer F). Asterisk sends only a few such requests, so
 * `maxResponses` only limits the traffic that another sender can cause.
 */
const bootRetransmission = { intervalMs: 50, timeoutMs: 32_000, maxResponses: 8 }

export type SipReply = Pick<SipResponse, 'status' | 'headers'>

export interface SipHandler {
  /** Called for every well-formed request or response from Asterisk. */
  onActivity(): void
  /** Returns the reply to a request. Throws an `invalid-argument` error for a malformed request. */
  onRequest(request: SipRequest): SipReply
}

export interface SipSocketOptions extends PeerOptions {
  readonly node: Pick<Node, 'internals'>
  readonly log: Log
}

export class SipSocket {
  /**
   * Counts of dropped datagrams: `foreign` ones did not come from Asterisk, `malformed` were invalid.
   */
  readonly dropped = { foreign: 0, malformed: 0 }
  readonly #clientTransactions: ClientTransactions
  readonly #serverTransactions = new ServerTransactions()
  readonly #peer: Peer
  #socket: UdpSocket | undefined
  /**
   * The responses that the node keeps resending while Asterisk boots, and the timer that resends
   * them. A booting Asterisk drops all incoming packets. Undefined when Asterisk is not booting.
   */
  #bootRetransmission:
    | { readonly responses: readonly Datagram[]; readonly cancelRepeat: Cancel }
    | undefined

  constructor(private readonly options: SipSocketOptions) {
    this.#peer = new Peer(options)
    this.#clientTransactions = new ClientTransactions(options.listen, options.clock, (text) =>
      this.#send({ text, to: this.peer }),
    )
  }

  /**
   * Asterisk's address. Once Asterisk has sent a PUBLISH, the port is that request's source port.
   */
  get peer(): Address {
    return this.#peer.address
  }

  get hasPendingRequests(): boolean {
    return this.#clientTransactions.size > 0
  }

  async open(handler: SipHandler): Promise<void> {
    const { node, listen, udp, log } = this.options
    try {
      this.#socket = await udp.bind(
        listen,
        (data, from) => {
          try {
            this.#onDatagram(data, from, handler)
          } catch (error) {
            node.internals.reportBug('a SIP message', error)
          }
        },
        ({ message }) => log.debug(`asterisk: ${message}`),
      )
    } catch (cause) {
      throw new LampfieldError(
        'address-unusable',
        `cannot receive SIP at ${formatAddress(listen)}: ${(cause as Error).message}. ` +
          'Choose another address with sip_listen in [asterisk]',
        { cause },
      )
    }
  }

  close(): void {
    this.#clientTransactions.terminateAll()
    this.#bootRetransmission?.cancelRepeat()
    this.#bootRetransmission = undefined
    this.#socket?.close()
    this.#socket = undefined
  }

  /** Sends a request, and retransmits it until a final response arrives or it is cancelled. */
  request(request: SipRequest, onResponse: (response: SipResponse) => void): Cancel {
    return this.#clientTransactions.start(request, onResponse)
  }

  /** Resolves to true if nothing is listening on Asterisk's UDP port. */
  isPeerPortClosed(): Promise<boolean> {
    const { listen, udp } = this.options
    return udp.isPortClosed(listen.host, this.peer)
  }

  /** Forgets the port learned from Asterisk's requests, and reverts to the configured port. */
  resetPeer(): void {
    this.#peer.reset()
  }

  #send({ text, to }: Datagram): void {
    this.#socket?.send(text, to)
  }

  #onDatagram(data: Buffer, from: Address, handler: SipHandler): void {
    if (!this.#peer.isSender(from)) return this.#dropForeign(from)

    const message = this.#catchMalformed(() => parseSip(data))
    if (message === undefined) return

    if ('method' in message && message.method === 'PUBLISH') this.#peer.onPublish(from)
    handler.onActivity()

    if ('status' in message) {
      this.#stopBootRetransmission()
      this.#clientTransactions.onResponse(message)
    } else if (message.method !== 'ACK') {
      this.#onRequest(message, from, handler)
    }
  }

  #dropForeign(from: Address): void {
    this.dropped.foreign += 1
    this.options.log[this.dropped.foreign === 1 ? 'info' : 'debug'](
      `asterisk: ignored a datagram from ${formatAddress(from)}, because Asterisk is at ${formatAddress(this.peer)}`,
    )
  }

  #onRequest(request: SipRequest, from: Address, handler: SipHandler): void {
    const cachedResponse = this.#serverTransactions.cachedResponseTo(request)
    if (cachedResponse !== undefined) return this.#send(cachedResponse)

    const isBooting = isInitialPublish(request)
    if (!isBooting) this.#stopBootRetransmission()

    const reply = this.#catchMalformed(() => handler.onRequest(request))
    const { status, headers } = reply ?? { status: 400, headers: [] }
    const text = formatResponse(request, status, headers, from.host, from.port)
    const response = { text, to: from }
    this.#serverTransactions.complete(request, response)
    this.#send(response)

    if (isBooting) this.#retransmitDuringBoot(response)
  }

  #retransmitDuringBoot(response: Datagram): void {
    const { clock } = this.options
    const deadline = clock.now() + bootRetransmission.timeoutMs
    const earlier = this.#bootRetransmission?.responses ?? []
    const responses = [...earlier, response].slice(-bootRetransmission.maxResponses)

    this.#bootRetransmission?.cancelRepeat()
    const cancelRepeat = every(clock, bootRetransmission.intervalMs, () => {
      for (const bootResponse of responses) this.#send(bootResponse)
      if (clock.now() > deadline) this.#stopBootRetransmission()
    })
    this.#bootRetransmission = { responses, cancelRepeat }
  }

  /**
   * A booting Asterisk drops all packets, so the node resends its SIP responses periodically. This
   * method ends that resending, normally because Asterisk has started reading its socket. It sends
   * the responses one last time, along with any pending requests.
   */
  #stopBootRetransmission(): void {
    if (this.#bootRetransmission === undefined) return
    const { responses, cancelRepeat } = this.#bootRetransmission
    this.#bootRetransmission = undefined

    cancelRepeat()
    for (const response of responses) this.#send(response)
    this.#clientTransactions.retransmitAll()
  }

  #catchMalformed<Result>(read: () => Result): Result | undefined {
    try {
      return read()
    } catch (error) {
      if (!(error instanceof LampfieldError)) throw error
      this.dropped.malformed += 1
      this.options.log.debug(`asterisk: ${error.message}`)
      return undefined
    }
  }
}
