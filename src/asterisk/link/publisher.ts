/** Sends states to Asterisk as SIP publications. */
import { randomUUID } from 'node:crypto'
import type { Cancel } from '../../cluster/environment.ts'
import type { SipSocket } from '../sip/socket.ts'
import type { EventPackage, StateMessage } from './state-message.ts'
import { authorize, headerOf, type SipHeaders, type SipResponse } from '../sip/message.ts'
import type { Credentials } from '../settings.ts'

/**
 * Up to so many waiting values are published one by one. Above, only the last value of each key is
 * published.
 */
const backlogMax = 500

/** A publication serves one request at a time. Four carry as much as an Asterisk can take. */
const publicationsMax = 4

/** Asterisk forgets the publication after a day. The next request then begins a new one. */
const expiresS = 86_400

export interface PublicationOptions {
  readonly socket: SipSocket
  readonly event: EventPackage
  /** `sip:lampfield@127.0.0.1:5060` */
  readonly uri: string
  readonly credentials?: Credentials | undefined
}

export interface PublisherOptions extends PublicationOptions {
  /** Asterisk refused a request. The publisher is closed now. */
  readonly refused: () => void
}

interface Value {
  readonly message: StateMessage
  readonly delivered?: (() => void) | undefined
}

/** Publishes values to the local Asterisk (RFC 3903). The values of one key arrive in order. */
export class Publisher {
  readonly #options: PublisherOptions
  /** The values of each key, oldest first. */
  readonly #waiting = new Map<string, Value[]>()
  /** Keys with a value on its way. */
  readonly #busy = new Set<string>()
  #publications: Publication[] = []
  /** All values that wait. */
  #backlog = 0
  published = 0

  constructor(options: PublisherOptions) {
    this.#options = options
  }

  /** False after `close`, and after a refusal: then values are dropped. */
  get isOpen(): boolean {
    return this.#publications.length > 0
  }

  /** Values that Asterisk has not accepted yet. */
  get pending(): number {
    return this.#backlog + this.#busy.size
  }

  /**
   * Begins with new publications. Values that waited are dropped: the caller publishes everything
   * again.
   */
  open(): void {
    this.close()
    this.#publications = Array.from(
      { length: publicationsMax },
      () => new Publication(this.#options),
    )
  }

  close(): void {
    for (const publication of this.#publications) publication.cancel()
    this.#publications = []
    this.#waiting.clear()
    this.#busy.clear()
    this.#backlog = 0
  }

  /** `delivered`: Asterisk accepted this value, and no newer one of the key waits. */
  publish(key: string, message: StateMessage, delivered?: () => void): void {
    if (!this.isOpen) return
    const values = this.#waiting.get(key)
    const value = { message, delivered }
    if (values === undefined) this.#waiting.set(key, [value])
    else if (this.#backlog < backlogMax) values.push(value)
    else {
      this.#backlog -= values.length
      values.splice(0, values.length, value)
    }
    this.#backlog++
    this.#send()
  }

  #send(): void {
    for (const publication of this.#publications) {
      if (publication.isBusy) continue
      const next = this.#next()
      if (next === undefined) return
      const [key, { message, delivered }] = next
      this.#busy.add(key)
      publication.request(message, (response) => {
        this.#busy.delete(key)
        if (response.status >= 300) {
          this.close()
          this.#options.refused()
          return
        }
        this.published++
        if (!this.#waiting.has(key)) delivered?.()
        this.#send()
      })
    }
  }

  /**
   * The first value of the first key that has none on its way. A key with more values goes to the
   * end, so that no key waits for another.
   */
  #next(): readonly [key: string, value: Value] | undefined {
    for (const [key, values] of this.#waiting) {
      if (this.#busy.has(key)) continue
      const value = values.shift()!
      this.#backlog--
      this.#waiting.delete(key)
      if (values.length > 0) this.#waiting.set(key, values)
      return [key, value]
    }
    return undefined
  }
}

/** One publication at Asterisk. Each response brings the tag that the next request must have. */
export class Publication {
  readonly #options: PublicationOptions
  readonly #from: string
  #callId = randomUUID()
  #sequence = 0
  #tag: string | undefined
  #challenge: { readonly text: string; uses: number } | undefined
  #cancel: Cancel | undefined

  constructor(options: PublicationOptions) {
    this.#options = options
    this.#from = `<${options.uri}>;tag=${randomUUID()}`
  }

  get isBusy(): boolean {
    return this.#cancel !== undefined
  }

  cancel(): void {
    this.#cancel?.()
    this.#cancel = undefined
  }

  /** Without a message, it asks whether Asterisk still knows and accepts the publication. */
  request(message: StateMessage | undefined, done: (response: SipResponse) => void): void {
    const { socket, uri } = this.#options
    const body = message === undefined ? '' : JSON.stringify(message)
    this.#cancel = socket.request('PUBLISH', uri, this.#headers(), body, (response) => {
      this.#cancel = undefined
      if (response.status < 300) this.#tag = headerOf(response, 'sip-etag')
      // Asterisk was restarted, or the publication has expired.
      else if (response.status === 412 && this.#tag !== undefined && message !== undefined) {
        this.#tag = undefined
        this.#callId = randomUUID()
        return this.request(message, done)
      } else if (this.#learns(response)) return this.request(message, done)
      done(response)
    })
  }

  /**
   * Asks only whether Asterisk runs. A CANCEL that matches no request gets 481, and is never
   * authenticated (RFC 3261, 9.2 and 22.1).
   */
  ping(done: () => void): void {
    const { socket, uri } = this.#options
    const headers: SipHeaders = [
      ['from', this.#from],
      ['to', `<${uri}>`],
      ['call-id', randomUUID()],
      ['cseq', '1 CANCEL'],
    ]
    this.#cancel = socket.request('CANCEL', uri, headers, '', () => {
      this.#cancel = undefined
      done()
    })
  }

  #headers(): SipHeaders {
    const { uri, event, credentials } = this.#options
    const headers: [string, string][] = [
      ['from', this.#from],
      ['to', `<${uri}>`],
      ['call-id', this.#callId],
      ['cseq', `${++this.#sequence} PUBLISH`],
      ['event', event],
      ['expires', String(expiresS)],
      ['content-type', 'application/json'],
    ]
    if (this.#tag !== undefined) headers.push(['sip-if-match', this.#tag])
    if (this.#challenge !== undefined && credentials !== undefined) {
      const answer = authorize(
        this.#challenge.text,
        ++this.#challenge.uses,
        'PUBLISH',
        uri,
        credentials,
      )
      if (answer !== undefined) headers.push(['authorization', answer])
    }
    return headers
  }

  /**
   * Whether the response has a challenge that the credentials can answer. The same challenge again
   * means that they are wrong.
   */
  #learns(response: SipResponse): boolean {
    const text = headerOf(response, 'www-authenticate')
    if (response.status !== 401 || text === undefined || this.#options.credentials === undefined) {
      return false
    }
    const wasAnswered = this.#challenge?.uses === 1 && !/stale\s*=\s*"?true/i.test(text)
    this.#challenge = wasAnswered ? undefined : { text, uses: 0 }
    return !wasAnswered
  }
}
