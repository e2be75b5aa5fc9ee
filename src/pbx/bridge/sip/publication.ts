/**
 * The client side of one SIP event publication (RFC 3903), a series of PUBLISH requests with which
 * the node sends states to Asterisk. Only one request can be in flight at a time, because each
 * response carries a new entity tag (SIP-ETag) that the next request must present.
 */
import { randomUUID } from 'node:crypto'
import type { Cancel } from '../../../engine/basics/abort.ts'
import type { Credentials } from '../settings.ts'
import { createAuthorizationHeader, isNonceStale } from './digest.ts'
import {
  challengeOf,
  headerOf,
  isSuccess,
  type SipHeaders,
  type SipRequest,
  type SipResponse,
} from './message.ts'
import type { SipSocket } from './socket.ts'

/**
 * Lifetime that the node requests for a SIP publication. If a publication does expire, the next
 * state that is sent starts a new publication.
 */
const expiresSeconds = 86_400

type ResponseHandler = (response: SipResponse) => void

export interface PublicationOptions {
  readonly socket: SipSocket
  /** The SIP event package, such as `asterisk-mwi`. */
  readonly event: string
  /** The request URI, such as `sip:lampfield@127.0.0.1:5060`. */
  readonly uri: string
  readonly credentials?: Credentials | undefined
}

export class Publication {
  readonly #fromHeader: string
  #callId = randomUUID()
  #sequence = 0
  #entityTag: string | undefined
  #challenge: { readonly header: string; nonceCount: number } | undefined
  #cancelRequest: Cancel | undefined

  constructor(private readonly options: PublicationOptions) {
    this.#fromHeader = `<${options.uri}>;tag=${randomUUID()}`
  }

  get isBusy(): boolean {
    return this.#cancelRequest !== undefined
  }

  /** Sends a PUBLISH request with `state` as its JSON body. */
  publish(state: object, onResponse: ResponseHandler): void {
    this.#sendPublish(JSON.stringify(state), onResponse)
  }

  /**
   * Sends a PUBLISH without a body, which succeeds if Asterisk still knows and accepts this
   * publication.
   */
  refresh(onResponse: ResponseHandler): void {
    this.#sendPublish('', onResponse)
  }

  /**
   * Tests whether Asterisk is running, without authenticating. Sends a CANCEL that matches no
   * request, because Asterisk answers such a CANCEL with 481 and never asks for a password (RFC
   * 3261, 9.2 and 22.1).
   */
  ping(onResponse: ResponseHandler): void {
    const { uri } = this.options
    const headers: SipHeaders = [
      ['from', this.#fromHeader],
      ['to', `<${uri}>`],
      ['call-id', randomUUID()],
      ['cseq', '1 CANCEL'],
    ]
    this.#sendRequest({ method: 'CANCEL', uri, headers, body: '' }, onResponse)
  }

  cancel(): void {
    this.#cancelRequest?.()
    this.#cancelRequest = undefined
  }

  #sendRequest(request: SipRequest, onResponse: ResponseHandler): void {
    this.#cancelRequest = this.options.socket.request(request, (response) => {
      this.#cancelRequest = undefined
      onResponse(response)
    })
  }

  #sendPublish(body: string, onResponse: ResponseHandler): void {
    const { uri } = this.options
    this.#sendRequest(
      { method: 'PUBLISH', uri, headers: this.#createNextHeaders(), body },
      (response) => {
        // Status 412 means that Asterisk no longer knows this publication, because Asterisk
        // restarted or the publication expired. Send the state again as a new publication.
        if (response.status === 412 && this.#entityTag !== undefined && body !== '') {
          this.#entityTag = undefined
          this.#callId = randomUUID()
          return this.#sendPublish(body, onResponse)
        }
        if (this.#acceptChallenge(response)) return this.#sendPublish(body, onResponse)

        if (isSuccess(response)) this.#entityTag = headerOf(response, 'sip-etag')
        onResponse(response)
      },
    )
  }

  #createNextHeaders(): SipHeaders {
    const { uri, event, credentials } = this.options
    this.#sequence += 1
    const headers: [string, string][] = [
      ['from', this.#fromHeader],
      ['to', `<${uri}>`],
      ['call-id', this.#callId],
      ['cseq', `${this.#sequence} PUBLISH`],
      ['event', event],
      ['expires', String(expiresSeconds)],
      ['content-type', 'application/json'],
    ]
    if (this.#entityTag !== undefined) headers.push(['sip-if-match', this.#entityTag])

    if (this.#challenge !== undefined && credentials !== undefined) {
      this.#challenge.nonceCount += 1
      const { header, nonceCount } = this.#challenge
      const authorization = createAuthorizationHeader(header, {
        method: 'PUBLISH',
        uri,
        credentials,
        nonceCount,
      })
      if (authorization !== undefined) headers.push(['authorization', authorization])
    }
    return headers
  }

  /**
   * Stores the response's authentication challenge, if it has one, and returns whether to retry the
   * request with credentials. If Asterisk rejects the very first use of a nonce without calling the
   * nonce stale, the credentials are wrong, and there is no retry.
   */
  #acceptChallenge(response: SipResponse): boolean {
    const header = challengeOf(response)
    if (header === undefined || this.options.credentials === undefined) return false

    const areCredentialsWrong = this.#challenge?.nonceCount === 1 && !isNonceStale(header)
    this.#challenge = areCredentialsWrong ? undefined : { header, nonceCount: 0 }
    return !areCredentialsWrong
  }
}
