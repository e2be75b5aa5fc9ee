/**
 * Runs an extension of the node's dialplan by a SIP MESSAGE (RFC 3428). The response says only
 * whether the extension exists. Its result is a reply: a MESSAGE from Asterisk.
 */
import { randomUUID } from 'node:crypto'
import type { Cancel } from '../../cluster/environment.ts'
import { formatAddress, type AsteriskSettings } from '../settings.ts'
import { createAuthorizationHeader } from '../sip/digest.ts'
import { challengeOf, isSuccess, type SipHeaders, type SipRequest } from '../sip/message.ts'
import type { SipSocket } from '../sip/socket.ts'

export interface DialplanCall {
  readonly extension: string
  /** The arguments are joined with slashes. */
  readonly args: readonly string[]
  /** Asterisk has accepted or refused the call. */
  readonly onResponse: (isAccepted: boolean) => void
  /** An extension that replies to this callback gets a request ID before its arguments. */
  readonly onReply?: (result: string) => void
}

export class DialplanClient {
  /** By request ID. Only Asterisk learns that ID, so no other program can reply. */
  readonly #replyHandlers = new Map<string, (result: string) => void>()

  constructor(
    readonly socket: SipSocket,
    readonly settings: AsteriskSettings,
  ) {}

  /** The caller must cancel the call when it is done with it. */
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

  /** Asterisk has sent a MESSAGE. */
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
