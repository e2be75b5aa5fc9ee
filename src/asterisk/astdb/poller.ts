/**
 * Reads the switches of many users with one message. Asterisk logs each step of a dialplan, so a
 * message for each key would fill its log.
 */
import type { Cancel } from '../../cluster/environment.ts'
import { newMessageId, sendToDialplan } from './dialplan-client.ts'
import type { AsteriskSettings } from '../settings.ts'
import type { SipSocket } from '../sip/socket.ts'
import { followedKinds, surveyedUsersMax, switches } from './dialplan.ts'

export interface SurveyOptions {
  readonly socket: SipSocket
  readonly settings: AsteriskSettings
  /**
   * Gets each key of the users. The value is undefined if Asterisk did not tell it, as with the
   * dialplan of release 0.5.
   */
  readonly onKey: (key: string, value: string | undefined) => void
}

interface OpenRead {
  /** In the order of the answer. */
  readonly keys: readonly string[]
  readonly cancel: Cancel
}

export class Survey {
  readonly #options: SurveyOptions
  readonly #open = new Map<string, OpenRead>()

  constructor(options: SurveyOptions) {
    this.#options = options
  }

  /** Asks for the switches of these users. Earlier reads that have no answer yet are given up. */
  read(numbers: readonly string[]): void {
    for (const id of this.#open.keys()) this.#finish(id, [])

    for (let from = 0; from < numbers.length; from += surveyedUsersMax) {
      this.#send(numbers.slice(from, from + surveyedUsersMax))
    }
  }

  /** The dialplan sent a message. */
  answered(body: string): void {
    const [id = '', ...values] = body.trim().split('/')
    this.#finish(id, values)
  }

  stop(): void {
    for (const { cancel } of this.#open.values()) cancel()
    this.#open.clear()
  }

  #send(numbers: readonly string[]): void {
    const id = newMessageId()
    const kinds = followedKinds(this.#options.settings)
    const keys = numbers.flatMap((number) => kinds.map((kind) => switches[kind].key + number))
    const message = { extension: 'read', body: [id, ...numbers].join('/') }

    const cancel = sendToDialplan(this.#options, message, (isAccepted) => {
      if (!isAccepted) this.#finish(id, [])
    })
    this.#open.set(id, { keys, cancel })
  }

  #finish(id: string, values: readonly string[]): void {
    const read = this.#open.get(id)
    if (read === undefined) return
    read.cancel()
    this.#open.delete(id)

    for (const [index, key] of read.keys.entries()) this.#options.onKey(key, values[index])
  }
}
