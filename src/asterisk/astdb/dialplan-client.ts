/** Runs an extension of the node's dialplan in Asterisk, by a SIP MESSAGE. */
import { randomUUID } from 'node:crypto'
import type { Cancel } from '../../cluster/environment.ts'
import { addressText, type AsteriskSettings } from '../settings.ts'
import type { SipSocket } from '../sip/socket.ts'
import { authorize, headerOf, type SipHeaders } from '../sip/message.ts'

export interface DialplanMessage {
  readonly extension: string
  readonly body: string
}

/**
 * The dialplan repeats this ID in its answer. Only Asterisk learns it, so no other program can
 * answer.
 */
export const newMessageId = (): string => randomUUID().replaceAll('-', '')

/**
 * `done` learns whether Asterisk has accepted the message. An answer of the dialplan is a message
 * of its own.
 */
export function sendToDialplan(
  { socket, settings }: { readonly socket: SipSocket; readonly settings: AsteriskSettings },
  { extension, body }: DialplanMessage,
  done: (isAccepted: boolean) => void,
): Cancel {
  const { credentials } = settings
  const uri = `sip:${extension}@${addressText(settings.asterisk)}`

  const send = (authorization?: string): Cancel => {
    const headers: SipHeaders = [
      ['from', `<sip:${settings.name}@${addressText(settings.sipListen)}>;tag=${randomUUID()}`],
      ['to', `<${uri}>`],
      ['call-id', randomUUID()],
      ['cseq', '1 MESSAGE'],
      ['content-type', 'text/plain'],
      ...(authorization === undefined ? [] : [['authorization', authorization] as const]),
    ]
    return socket.request('MESSAGE', uri, headers, body, (response) => {
      const isFirstChallenge = response.status === 401 && authorization === undefined
      const challenge = isFirstChallenge ? headerOf(response, 'www-authenticate') : undefined
      const answer =
        challenge && credentials && authorize(challenge, 1, 'MESSAGE', uri, credentials)
      if (answer) cancel = send(answer)
      else done(response.status < 300)
    })
  }

  let cancel = send()
  return () => cancel()
}
