/** The UDP socket over which the node exchanges SIP requests and responses with Asterisk. */
import { randomUUID } from 'node:crypto'
import { every, type Cancel, type Clock, type Log } from '../../cluster/environment.ts'
import { LampfieldError } from '../../model/error.ts'
import type { Udp, UdpSocket } from './udp.ts'
import { addressText, type Address } from '../settings.ts'
import {
  formatResponse,
  formatSip,
  headerOf,
  parseSip,
  type SipHeaders,
  type SipRequest,
  type SipResponse,
} from './message.ts'

/**
 * The first pause before a request is repeated (timer T1 of RFC 3261), and all others: Asterisk
 * runs on the same machine.
 */
const firstPauseMs = 500
const pauseMs = 1000

/**
 * An Asterisk that starts ignores everything until it is ready, answers too, and repeats its own
 * requests only after 0.5, 1, 2 and 4 s. So its first requests are answered again and again, for as
 * long as it repeats them.
 */
const answerPauseMs = 50
const answerMaxMs = 32_000

/** Asterisk has one request on its way for each publication, and two of these. */
const answersMax = 16

export interface SipSocketOptions {
  readonly listen: Address
  /** The local Asterisk, as it is configured. Datagrams from other hosts are dropped unread. */
  readonly peer: Address
  readonly udp: Udp
  readonly clock: Clock
  readonly log: Log
  /** Asterisk sent a message. */
  readonly heard: () => void
  /** Acts on a request. Throws an `invalid-argument` error for a wrong one. */
  readonly serve: (request: SipRequest) => { readonly status: number; readonly headers: SipHeaders }
}

interface Pending {
  readonly answered: (response: SipResponse) => void
  send(nextPauseMs: number): void
  cancelPause: Cancel
}

interface Answer {
  /** Names the request. */
  readonly via: string | undefined
  readonly send: () => void
}

/** Exchanges SIP requests and responses with the local Asterisk over UDP. */
export class SipSocket {
  readonly #options: SipSocketOptions
  readonly #pending = new Map<string, Pending>()
  /** The last answer of each publication, by Call-ID. */
  readonly #answers = new Map<string, Answer>()
  /** Answers to an Asterisk that starts. */
  readonly #unread = new Set<Answer>()
  #cancelUnread: Cancel = () => {}
  readonly #run = randomUUID()
  #socket: UdpSocket | undefined
  #requests = 0
  /** Datagrams from other hosts. */
  refused = 0
  /** Datagrams that could not be read. */
  malformed = 0

  /** The local Asterisk. After a change of its port it sends from the new one. */
  peer: Address

  constructor(options: SipSocketOptions) {
    this.#options = options
    this.peer = options.peer
  }

  /** Requests that wait for their response. */
  get pending(): number {
    return this.#pending.size
  }

  async open(): Promise<void> {
    const { listen, udp, log } = this.#options
    try {
      this.#socket = await udp.bind(
        listen,
        (data, from) => this.#receive(data, from),
        ({ message }) => log.debug(`asterisk: ${message}`),
      )
    } catch (cause) {
      const text = `cannot receive SIP at ${addressText(listen)}: ${(cause as Error).message}. Choose another address with sip_listen in [asterisk]`
      throw new LampfieldError('address-unusable', text, { cause })
    }
  }

  /** Whether nothing receives at the address of Asterisk. */
  isPeerClosed(): Promise<boolean> {
    const { listen, udp } = this.#options
    return udp.isClosed(listen.host, this.peer)
  }

  close(): void {
    for (const { cancelPause } of this.#pending.values()) cancelPause()
    this.#pending.clear()
    this.#answers.clear()
    this.#unread.clear()
    this.#cancelUnread()
    this.#socket?.close()
    this.#socket = undefined
  }

  /** Sends a request and repeats it until a final response comes or it is cancelled. */
  request(
    method: string,
    uri: string,
    headers: SipHeaders,
    body: string,
    answered: (response: SipResponse) => void,
  ): Cancel {
    const { listen, clock } = this.#options
    const branch = `z9hG4bK${this.#run}-${++this.#requests}`
    const via = `SIP/2.0/UDP ${addressText(listen)};rport;branch=${branch}`
    const text = formatSip(
      `${method} ${uri} SIP/2.0`,
      [['via', via], ['max-forwards', '70'], ...headers],
      body,
    )
    const pending: Pending = {
      answered,
      send: (nextPauseMs) => {
        this.#socket?.send(text, this.peer)
        pending.cancelPause()
        pending.cancelPause = clock.after(nextPauseMs, () => pending.send(pauseMs))
      },
      cancelPause: () => {},
    }
    this.#pending.set(branch, pending)
    pending.send(firstPauseMs)
    return () => {
      pending.cancelPause()
      this.#pending.delete(branch)
    }
  }

  #receive(data: Buffer, { host, port }: Address): void {
    const { listen, peer, heard, serve } = this.#options
    // An Asterisk that is bound to all addresses sends from the address that it sends to.
    if (host !== peer.host && host !== listen.host) {
      this.refused++
      return
    }
    const message = this.#read(() => parseSip(data))
    if (message === undefined) return
    if ('method' in message && message.method === 'PUBLISH' && port !== this.peer.port) {
      this.peer = { ...peer, port }
    }
    heard()
    if ('status' in message) {
      this.#isRead()
      return this.#answered(message)
    }
    if (message.method === 'ACK') return
    const callId = headerOf(message, 'call-id')!
    const via = headerOf(message, 'via')
    const known = this.#answers.get(callId)
    if (known?.via === via) return known!.send()
    const begins = message.method === 'PUBLISH' && headerOf(message, 'sip-if-match') === undefined
    if (!begins) this.#isRead()
    const { status, headers } = this.#read(() => serve(message)) ?? { status: 400, headers: [] }
    const text = formatResponse(message, status, headers, host, port)
    const answer: Answer = { via, send: () => this.#socket?.send(text, { host, port }) }
    this.#answers.delete(callId)
    this.#answers.set(callId, answer)
    if (this.#answers.size > answersMax) this.#answers.delete(this.#answers.keys().next().value!)
    answer.send()
    if (begins) this.#repeat(answer)
  }

  #repeat(answer: Answer): void {
    const { clock } = this.#options
    const endMs = clock.now() + answerMaxMs
    this.#unread.add(answer)
    this.#cancelUnread()
    this.#cancelUnread = every(clock, answerPauseMs, () => {
      for (const each of this.#unread) each.send()
      if (clock.now() > endMs) this.#isRead()
    })
  }

  /** Asterisk reads what it gets. If it has just begun to, it gets at once what it has missed. */
  #isRead(): void {
    if (this.#unread.size === 0) return
    this.#cancelUnread()
    for (const answer of this.#unread) answer.send()
    this.#unread.clear()
    for (const pending of this.#pending.values()) pending.send(firstPauseMs)
  }

  /** Undefined when the message is wrong. */
  #read<Result>(read: () => Result): Result | undefined {
    try {
      return read()
    } catch (error) {
      if (!(error instanceof LampfieldError)) throw error
      this.malformed++
      this.#options.log.debug(`asterisk: ${error.message}`)
      return undefined
    }
  }

  #answered(response: SipResponse): void {
    const [, branch = ''] = /;branch=([^;,\s]+)/.exec(headerOf(response, 'via') ?? '') ?? []
    const pending = this.#pending.get(branch)
    if (pending === undefined || response.status < 200) return
    pending.cancelPause()
    this.#pending.delete(branch)
    pending.answered(response)
  }
}
