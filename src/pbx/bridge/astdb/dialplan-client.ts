/**
 * Remote procedure calls into the dialplan that Lampfield installs in Asterisk. The node runs a
 * dialplan extension by sending a SIP MESSAGE (RFC 3428). The SIP response only says whether
 * Asterisk accepted the request, so the extension sends its result back in a separate MESSAGE,
 * called the reply.
 */
import { randomUUID } from 'node:crypto'
import type { Cancel } from '../../../engine/basics/abort.ts'
import { formatAddress, type AsteriskSettings } from '../settings.ts'
import { createAuthorizationHeader } from '../sip/digest.ts'
import { challengeOf, isSuccess, type SipHeaders, type SipRequest } from '../sip/message.ts'
import type { SipSocket } from '../sip/socket.ts'

export interface DialplanCall {
  readonly extension: string
  /** Arguments for the extension, which are joined with slashes to form the message body. */
  readonly args: readonly string[]
  /** Called when Asterisk accepts or refuses the SIP request. */
  readonly onResponse: (isAccepted: boolean) => void
  /**
   * Called with the result that the extension sends back. If this callback is set, a request ID is
   * prepended to the arguments, so that the reply can be matched to the call.
   */
  readonly onReply?: (result: string) => void
}

export class DialplanClient {
  /**
   * Callbacks waiting for the dialplan's reply, by request ID. The ID is random and is sent only to
   * Asterisk, so no other program can forge a reply.
   */
  readonly #replyHandlers = new Map<string, (result: string) => void>()

  constructor(
    readonly socket: SipSocket,
    readonly settings: AsteriskSettings,
  ) {}

  /**
   * Runs a dialplan extension and returns a function that cancels the call. Always call that
   * function, even after the call has succeeded, because it also releases the reply handler.
   */
  call({ extension, args, onResponse, onReply }: DialplanCall): Cancel {
    if (onReply === undefined) return this.#send(extension, args.join('/'), onResponse)

    const requestId = randomUUID().replaceAll('-', '')
    this.#replyHandlers.set(requestId, onReply)
    const cancelRequest = this.#send(extension, [requestId, ...args].join('/'), onResponse)
    return () => {
      cancelRequest()
      this.#replyHandlers.delete(requestId)
    }
  }

  /**
   * Handles the SIP MESSAGE in which a dialplan extension returns its result. The body is
   * `ID/RESULT`, and RESULT is passed to the callback of the request with that ID.
   */
  onMessage(body: string): void {
    const [, requestId = '', result = ''] = /^(\w+)\/(.*)$/s.exec(body) ?? []
    this.#replyHandlers.get(requestId)?.(result.trim())
  }

  #send(extension: string, body: string, onResponse: (isAccepted: boolean) => void): Cancel {
    const { asterisk, credentials } = this.settings
    const uri = `sip:${extension}@${formatAddress(asterisk)}`

    let cancel = this.socket.request(this.#createRequest(uri, body), (response) => {
      const challenge = challengeOf(response)
      const authorization =
        challenge &&
        credentials &&
        createAuthorizationHeader(challenge, { method: 'MESSAGE', uri, credentials })
      if (!authorization) return onResponse(isSuccess(response))

      const authorizedRequest = this.#createRequest(uri, body, [['authorization', authorization]])
      cancel = this.socket.request(authorizedRequest, (retryResponse) =>
        onResponse(isSuccess(retryResponse)),
      )
    })
    return () => cancel()
  }

  #createRequest(uri: string, body: string, extraHeaders: SipHeaders = []): SipRequest {
    const { name, sipListen } = this.settings
    const headers: SipHeaders = [
      ['from', `<sip:${name}@${formatAddress(sipListen)}>;tag=${randomUUID()}`],
      ['to', `<${uri}>`],
      ['call-id', randomUUID()],
      ['cseq', '1 MESSAGE'],
      ['content-type', 'text/plain'],
      ...extraHeaders,
    ]
    return { method: 'MESSAGE', uri, headers, body }
  }
}
