/**
 * A minimal SIP phone for tests. It can dial, ring and subscribe to BLF lamps, but sends no audio.
 */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { until } from '../wait.ts'
import type { PbxServer } from './server.ts'

const host = '127.0.0.9'
const portOf = (number: number): number => 30_000 + (number % 30_000)

/** Returns the SIP URI at which Asterisk reaches the phone with the given number. */
export const contactOf = (number: number): string => `sip:${number}@${host}:${portOf(number)}`

/**
 * A script that runs on the server, and relays between the phone's UDP socket and JSON lines on
 * stdio.
 */
const udpRelayScript = (
  port: number,
): string => `const socket = require('dgram').createSocket('udp4')
socket.on('message', (data) => console.log(JSON.stringify(String(data)))).bind(${port}, '${host}', () => console.log('""'))
require('readline').createInterface(process.stdin).on('line', (line) => socket.send(JSON.parse(line), 5060, '127.0.0.1'))`

const sdp = `v=0\r\no=- 1 1 IN IP4 ${host}\r\ns=-\r\nc=IN IP4 ${host}\r\nt=0 0\r\nm=audio 9 RTP/AVP 0\r\n`

const headerOf = (message: string, name: string): string =>
  new RegExp(`^${name}: *(.*)`, 'im').exec(message)?.[1] ?? ''

const userOf = (address: string): string | undefined => /<sip:([^@]*)@/.exec(address)?.[1]

export class Phone {
  readonly #number: number
  readonly #send: (message: string) => void
  readonly #received: string[] = []
  /** The INVITE of each call that is currently ringing, by Call-ID. */
  readonly #ringing = new Map<string, string>()
  /** The dialled number of each incoming call, by Call-ID. */
  readonly #calls = new Map<string, string>()
  /** The success response to this phone's last answered outgoing call. */
  #lastCallResponse = ''

  private constructor(number: number, send: (message: string) => void) {
    this.#number = number
    this.#send = send
  }

  static async connect(server: PbxServer, number: number): Promise<Phone> {
    const child = server.spawn(['node', '-e', udpRelayScript(portOf(number))])
    child.stdin!.on('error', () => {})
    const phone = new Phone(number, (message) => child.stdin!.write(`${JSON.stringify(message)}\n`))
    const lines = createInterface(child.stdout!).on('line', (line) =>
      phone.#receive(JSON.parse(line) as string),
    )
    await once(lines, 'line')
    return phone
  }

  get isRinging(): boolean {
    return this.#ringing.size > 0
  }

  /** The dialled numbers of all incoming calls so far. */
  get calls(): string[] {
    return [...this.#calls.values()]
  }

  /** The caller ID of the last incoming call. */
  get callerId(): string | undefined {
    const invite = this.#received.findLast((message) => message.startsWith('INVITE'))
    return userOf(headerOf(invite ?? '', 'From'))
  }

  /** The number that the phone would display for the other party of its last outgoing call. */
  get connectedNumber(): string | undefined {
    return userOf(headerOf(this.#lastCallResponse, 'P-Asserted-Identity'))
  }

  /**
   * Calls a number, and resolves with the final SIP status, such as 200 if the call is answered.
   */
  async dial(number: string): Promise<number> {
    const invite = this.#request('INVITE', number, ['Content-Type: application/sdp'], sdp)
    const response = await this.#waitForResponse(invite)
    const status = Number(response.slice(8, 11))
    const via = status < 300 ? `${headerOf(invite, 'Via')}ack` : headerOf(invite, 'Via')
    const copiedHeaders = ['From', 'To', 'Call-ID'].map(
      (name) => `${name}: ${headerOf(response, name)}`,
    )
    this.#write([
      `ACK ${invite.split(' ')[1]} SIP/2.0`,
      `Via: ${via}`,
      ...copiedHeaders,
      'CSeq: 1 ACK',
    ])
    if (status < 300) this.#lastCallResponse = response
    return status
  }

  /** Blind-transfers the other party of the last outgoing call to a number. */
  async transfer(number: string): Promise<void> {
    const via = `Via: SIP/2.0/UDP ${host}:${portOf(this.#number)};branch=z9hG4bK${randomUUID()}`
    const dialog = ['From', 'To', 'Call-ID'].map(
      (name) => `${name}: ${headerOf(this.#lastCallResponse, name)}`,
    )
    const target = [`Contact: <${contactOf(this.#number)}>`, `Refer-To: <sip:${number}@127.0.0.1>`]
    this.#write(['REFER sip:127.0.0.1 SIP/2.0', via, ...dialog, 'CSeq: 2 REFER', ...target])
    const id = headerOf(this.#lastCallResponse, 'Call-ID')
    await until(() =>
      this.#received.some((message) => message.startsWith('SIP/2.0 202') && message.includes(id)),
    )
  }

  /**
   * Subscribes to a number as a BLF key does. Returns a function that gets the current lamp state:
   * `terminated` (off), `early` (blinking) or `confirmed` (lit).
   */
  async watch(number: string): Promise<() => string | undefined> {
    const subscribe = this.#request('SUBSCRIBE', number, [
      'Event: dialog',
      'Accept: application/dialog-info+xml',
      'Expires: 3600',
    ])
    const response = await this.#waitForResponse(subscribe)
    if (!response.startsWith('SIP/2.0 200')) {
      throw new Error(`the key ${number} gets ${response.split('\r')[0]}`)
    }
    const id = headerOf(subscribe, 'Call-ID')
    return () =>
      /<state>(\w+)/.exec(
        this.#received.findLast(
          (message) => message.startsWith('NOTIFY') && message.includes(id),
        ) ?? '',
      )?.[1]
  }

  #request(method: string, number: string, headers: readonly string[], body = ''): string {
    const [id, ownContact, uri] = [randomUUID(), contactOf(this.#number), `sip:${number}@127.0.0.1`]
    const via = `Via: SIP/2.0/UDP ${host}:${portOf(this.#number)};branch=z9hG4bK${id}`
    const dialog = [
      `From: <${ownContact}>;tag=${id}`,
      `To: <${uri}>`,
      `Call-ID: ${id}`,
      `CSeq: 1 ${method}`,
      `Contact: <${ownContact}>`,
    ]
    return this.#write([`${method} ${uri} SIP/2.0`, via, ...dialog, ...headers], body)
  }

  async #waitForResponse(request: string): Promise<string> {
    const id = headerOf(request, 'Call-ID')
    const finalResponse = (): string | undefined =>
      this.#received.find((message) => /^SIP\/2.0 [2-6]/.test(message) && message.includes(id))
    await until(() => finalResponse() !== undefined)
    return finalResponse()!
  }

  #receive(message: string): void {
    this.#received.push(message)
    const [, method, number = ''] = /^([A-Z]+) sip:([^@]*)/.exec(message) ?? []
    const id = headerOf(message, 'Call-ID')
    if (method === undefined || method === 'ACK') return
    if (method === 'INVITE' && !headerOf(message, 'To').includes(';tag=')) {
      if (!this.#calls.has(id)) this.#ringing.set(id, message)
      this.#calls.set(id, number)
      return this.#respond(message, '180 Ringing')
    }
    this.#respond(message, '200 OK', method === 'INVITE' ? sdp : '')
    const invite = this.#ringing.get(id)
    if (method !== 'CANCEL' || invite === undefined) return
    this.#ringing.delete(id)
    this.#respond(invite, '487 Request Terminated')
  }

  #respond(request: string, status: string, body = ''): void {
    const copiedHeaders = ['Via', 'From', 'Call-ID', 'CSeq'].map(
      (name) => `${name}: ${headerOf(request, name)}`,
    )
    const to = headerOf(request, 'To').replace(/(;tag=.*)?$/, (tag) => tag || ';tag=phone')
    const type = body === '' ? [] : ['Content-Type: application/sdp']
    this.#write(
      [
        `SIP/2.0 ${status}`,
        ...copiedHeaders,
        `To: ${to}`,
        `Contact: <${contactOf(this.#number)}>`,
        ...type,
      ],
      body,
    )
  }

  #write(lines: readonly string[], body = ''): string {
    const message = [...lines, `Content-Length: ${body.length}`, '', body].join('\r\n')
    this.#send(message)
    return message
  }
}

/**
 * Hangs up all calls on the given servers, and waits until the given phones have stopped ringing.
 */
export async function hangUpAll(
  servers: readonly PbxServer[],
  phones: readonly Phone[],
): Promise<void> {
  await until(async () => {
    const listings = await Promise.all(
      servers.map((server) => server.console('channel request hangup all')),
    )
    return (
      listings.every((text) => !text.includes('Requested Hangup')) &&
      phones.every((phone) => !phone.isRinging)
    )
  })
}
