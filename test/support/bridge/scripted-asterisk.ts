/**
 * An Asterisk for tests, which does what the real one was seen to do with
 * res_pjsip_publish_asterisk and the dialplan of the setup.
 */
import { systemUdp, type Udp, type UdpSocket } from '../../../src/asterisk/sip/udp.ts'
import { systemClock, type Cancel, type Clock } from '../../../src/cluster/environment.ts'
import { combineDeviceStates, type DeviceState } from '../../../src/model/device-state.ts'
import { freePort } from '../machine.ts'

const eventPackages = ['asterisk-devicestate', 'asterisk-mwi'] as const
type EventPackage = (typeof eventPackages)[number]
type Body = Readonly<Record<string, unknown>>
type HeaderReader = (name: string) => string | undefined

/** One outbound-publish: a request at a time, and all others wait, without a limit. */
interface OutboundPublication {
  readonly queue: Body[]
  sending?: { readonly branch: string; cancel: Cancel } | undefined
  tag?: string | undefined
}

export interface Counts {
  readonly old: number
  readonly new: number
}

export interface ScriptedAsteriskOptions {
  /**
   * 16 reports a state that is set again, and 22 does not. A hint of 22 (from 22.11 on) does not
   * ask a device that is UNKNOWN.
   */
  readonly version?: 16 | 22
  /** Several servers can have the same one. */
  readonly spool?: Map<string, Counts>
  readonly port?: number
  readonly udp?: Udp
  readonly clock?: Clock
}

/** Timers T1, T2 and F of RFC 3261. */
const timers = { firstMs: 500, longestMs: 4000, giveUpMs: 32_000 }

/**
 * The families of FreePBX that the dialplan of the setup knows, with the state of the lamp when the
 * key is deleted.
 */
const families = { dnd: ['DND', 'UNAVAILABLE'], forwarding: ['CF', 'NOT_INUSE'] } as const

/** Asterisk saves its database within this time. */
const saveDelayMs = 1000

const isCustom = (device: string): boolean => device.startsWith('Custom:')

/**
 * Tags are numbers from one counter that begins at 0. It reads nothing while it starts, not even
 * answers. `refresh` is answered with all own states, behind all that waits. The last report of a
 * mailbox replaces all others.
 */
export class ScriptedAsterisk {
  readonly eid: string
  /** Own device states. While it does not run: those that it will start with. */
  readonly ownStates = new Map<string, DeviceState>()
  /** Own mailboxes, as in the voicemail spool. */
  readonly spool: Map<string, Counts>
  /** Asterisk's database, by `family/key`. */
  readonly database = new Map<string, string>()
  /** States of other servers, by `eid device`. */
  readonly remoteStates = new Map<string, DeviceState>()
  readonly mailboxes = new Map<string, Counts & { readonly eid: string }>()
  /**
   * All states and mailboxes that it was told, in order, as text. The marks of the node are left
   * out, since no phone shows them.
   */
  readonly receivedStates: string[] = []
  /** The method of each request. With a password, all but CANCEL are a line in the security log. */
  readonly requests: string[] = []
  /** How often it was asked for all states of each package. */
  readonly refreshes = { 'asterisk-devicestate': 0, 'asterisk-mwi': 0 }
  /**
   * Answers each PUBLISH with this status, and reports nothing when it starts, as an Asterisk
   * without the configuration does.
   */
  status: number | undefined
  /** As `@device_state_filter` and `@mailbox_state_filter`. */
  filter = /./
  /** Whether the setup has run with the setting `follow`. */
  hasFollowDialplan = true
  /** The switches of this setting. */
  followedFeatures: readonly (keyof typeof families)[] = []
  /**
   * The dialplan of release 0.4.1 knows the night switches up to 9, and sets lamps only when it
   * writes their key.
   */
  hasOldDialplan = false
  /** A database that another program has locked loses each write. */
  isLocked = false
  /** An overloaded Asterisk ignores UDP. */
  isOverloaded = false
  /**
   * The `Custom:` states in its database: those that it has set itself, and not those that it was
   * told.
   */
  readonly #storedCustomStates = new Map<string, DeviceState>()
  /** Takes back the changes of the database that are not saved yet, the last one first. */
  #unsavedUndos: (() => void)[] = []
  /** By the `Via` header of the request. */
  readonly #cachedResponses = new Map<string, string>()
  readonly #tags = new Map<string, EventPackage>()
  readonly #outbound = new Map<EventPackage, OutboundPublication>()
  readonly #nodePort: number
  readonly #version: number
  readonly #udp: Udp
  readonly #clock: Clock
  #socket: UdpSocket | undefined
  #cancelBoot: Cancel = () => {}
  #nextTag = 0
  #branchCount = 0
  #isBooted = false
  #port: number

  constructor(eid: string, nodePort: number, options: ScriptedAsteriskOptions = {}) {
    this.eid = eid
    this.#nodePort = nodePort
    this.spool = options.spool ?? new Map()
    this.#version = options.version ?? 22
    this.#port = options.port ?? 0
    this.#udp = options.udp ?? systemUdp
    this.#clock = options.clock ?? systemClock
  }

  get port(): number {
    return this.#port
  }

  get isRunning(): boolean {
    return this.#socket !== undefined
  }

  get isBooted(): boolean {
    return this.#isBooted
  }

  /** Reports that the node has not answered. */
  get backlog(): number {
    return [...this.#outbound.values()].reduce(
      (sum, { queue, sending }) => sum + queue.length + Number(sending !== undefined),
      0,
    )
  }

  /** Starts the process. It publishes at once, and reads after `bootMs`. */
  async start(bootMs = 0): Promise<void> {
    this.#port ||= await freePort()
    const address = { host: '127.0.0.1', port: this.#port }
    this.#socket = await this.#udp.bind(
      address,
      (data) => this.#receive(data.toString()),
      () => {},
    )
    for (const name of eventPackages) this.#outbound.set(name, { queue: [] })
    for (const [device, state] of this.ownStates) {
      if (isCustom(device)) this.#storedCustomStates.set(device, state)
    }
    this.#cancelBoot = this.#clock.after(bootMs, () => (this.#isBooted = true))
    if (this.status !== undefined) return
    // In the order of its modules.
    for (const [device, state] of this.ownStates) {
      if (!isCustom(device)) this.#publishDevice(device, state)
    }
    this.reload()
    for (const [device, state] of this.#storedCustomStates) this.#publishDevice(device, state)
    this.reloadVoicemail()
  }

  /** Ends the process. Only its spool remains, and its database as it was saved. */
  kill(): void {
    this.#socket?.close()
    this.#socket = undefined
    this.#cancelBoot()
    this.#isBooted = this.isOverloaded = false
    for (const { sending } of this.#outbound.values()) sending?.cancel()
    for (const table of [
      this.#outbound,
      this.#tags,
      this.#cachedResponses,
      this.remoteStates,
      this.mailboxes,
    ]) {
      table.clear()
    }
    this.#nextTag = 0
    for (const undo of this.#unsavedUndos.splice(0)) undo()
    for (const device of this.ownStates.keys()) if (isCustom(device)) this.ownStates.delete(device)
    for (const [device, state] of this.#storedCustomStates) this.ownStates.set(device, state)
  }

  /** A day passes in which the node does not use its publications. */
  expirePublications(): void {
    this.#tags.clear()
  }

  /** `core reload` */
  reload(): void {
    for (const name of eventPackages) this.#publish(name, { type: 'refresh' })
  }

  /** `voicemail reload` */
  reloadVoicemail(): void {
    for (const [mailbox, counts] of this.spool) this.#publishMailbox(mailbox, counts)
  }

  /**
   * `pollmailboxes=yes` from Asterisk 17 on: it reports each mailbox whose spool differs from what
   * it shows.
   */
  poll(): void {
    for (const [mailbox, counts] of this.spool) {
      const shown = this.mailboxes.get(mailbox)
      if (shown?.new !== counts.new || shown.old !== counts.old) {
        this.#publishMailbox(mailbox, counts)
      }
    }
  }

  /** `devstate change`, or a phone. */
  set(device: string, state: DeviceState): void {
    if (isCustom(device)) this.#storedCustomStates.set(device, state)
    this.#setOwn(device, state)
  }

  /**
   * A feature code of FreePBX writes the key, and then sets the lamp. Its user panel does so in the
   * other order.
   */
  setSwitch(kind: keyof typeof families, number: string, value: string): void {
    this.setKey(kind, number, value)
    this.setLamp(kind, number, value !== '')
  }

  /** An empty value switches off. */
  setKey(kind: keyof typeof families, number: string, value: string): void {
    if (!this.isLocked) {
      this.#write(this.database, `${families[kind][0]}/${number}`, value || undefined)
    }
  }

  setLamp(kind: keyof typeof families, number: string, isOn: boolean): void {
    const [family, off] = families[kind]
    const [lamp, state] = [`Custom:${family}${number}`, isOn ? 'BUSY' : off] as const
    this.#write<DeviceState>(this.#storedCustomStates, lamp, state)
    this.#setOwn(lamp, state)
  }

  /** An event that Asterisk does not keep. */
  publishUncached(device: string, state: DeviceState): void {
    this.#publish('asterisk-devicestate', { type: 'devicestate', device, state, cachable: 0 })
  }

  /** A message arrives, or is read or deleted. */
  setMailbox(mailbox: string, newMessages: number, old = 0): void {
    this.spool.set(mailbox, { old, new: newMessages })
    this.#publishMailbox(mailbox, { old, new: newMessages })
  }

  /** The combined state of a device. */
  device(device: string): DeviceState {
    const others = [...this.remoteStates]
      .filter(([name]) => name.endsWith(` ${device}`))
      .map(([, state]) => state)
    return combineDeviceStates([...others, this.ownStates.get(device) ?? 'INVALID'])
  }

  /**
   * What a hint shows for a phone that this server does not have. Its channel driver says INVALID.
   */
  hint(phone: string): DeviceState {
    const state = this.device(phone)
    if (state === 'UNKNOWN') return this.#version > 16 ? 'NOT_INUSE' : 'UNAVAILABLE'
    return state === 'INVALID' ? 'UNAVAILABLE' : state
  }

  /** Whether the lamp of a mailbox is on. */
  hasMessageWaiting(mailbox: string): boolean {
    return (this.mailboxes.get(mailbox)?.new ?? 0) > 0
  }

  /** Changes the database, which is saved a moment later. */
  #write<Value>(table: Map<string, Value>, key: string, value: Value | undefined): void {
    const put = (next: Value | undefined): void =>
      void (next === undefined ? table.delete(key) : table.set(key, next))
    const before = table.get(key)
    const undo = (): void => put(before)
    put(value)
    this.#unsavedUndos.unshift(undo)
    this.#clock.after(
      saveDelayMs,
      () => (this.#unsavedUndos = this.#unsavedUndos.filter((candidate) => candidate !== undo)),
    )
  }

  #setOwn(device: string, state: DeviceState): void {
    if (this.#version > 16 && (this.ownStates.get(device) ?? 'UNKNOWN') === state) return
    this.ownStates.set(device, state)
    this.#publishDevice(device, state)
  }

  #publishDevice(device: string, state: DeviceState): void {
    this.#publish('asterisk-devicestate', { type: 'devicestate', device, state, cachable: 1 })
  }

  #publishMailbox(mailbox: string, { old, new: newMessages }: Counts): void {
    this.mailboxes.set(mailbox, { old, new: newMessages, eid: this.eid })
    this.#publish('asterisk-mwi', {
      type: 'mailboxstate',
      uniqueid: mailbox,
      old,
      new: newMessages,
    })
  }

  #publish(name: EventPackage, body: Body): void {
    const outbound = this.#outbound.get(name)
    if (
      outbound === undefined ||
      (body['type'] !== 'refresh' && !this.filter.test(String(body['device'] ?? body['uniqueid'])))
    ) {
      return
    }
    outbound.queue.push({ ...body, eid: this.eid })
    this.#sendNext(name, outbound)
  }

  #sendNext(name: EventPackage, outbound: OutboundPublication): void {
    const next = outbound.sending === undefined ? outbound.queue.shift() : undefined
    if (next === undefined) return
    const tag = outbound.tag === undefined ? '' : `SIP-If-Match: ${outbound.tag}\r\n`
    const text = this.#buildRequest(
      'PUBLISH',
      name,
      `Event: ${name}\r\n${tag}Expires: 60\r\nContent-Type: application/json\r\n`,
      JSON.stringify(next),
    )
    const sending = (outbound.sending = {
      branch: `z9hG4bKPj${this.#branchCount}`,
      cancel: () => {},
    })
    const endMs = this.#clock.now() + timers.giveUpMs
    const send = (retryDelayMs: number): void => {
      if (this.#clock.now() < endMs) {
        this.#send(text)
        sending.cancel = this.#clock.after(retryDelayMs, () =>
          send(Math.min(2 * retryDelayMs, timers.longestMs)),
        )
        return
      }
      // This message is lost.
      outbound.sending = undefined
      this.#sendNext(name, outbound)
    }
    send(timers.firstMs)
  }

  #buildRequest(method: string, callId: string, headers: string, body: string): string {
    const branch = `z9hG4bKPj${++this.#branchCount}`
    return (
      `${method} sip:lampfield@127.0.0.1:${this.#nodePort} SIP/2.0\r\nVia: SIP/2.0/UDP 127.0.0.1:${this.#port};rport;branch=${branch}\r\n` +
      `From: <sip:lampfield@127.0.0.1>;tag=a\r\nTo: <sip:lampfield@127.0.0.1>\r\nCall-ID: ${callId}\r\nCSeq: ${this.#branchCount} ${method}\r\n` +
      `${headers}Max-Forwards: 70\r\nContent-Length:  ${Buffer.byteLength(body)}\r\n\r\n${body}`
    )
  }

  #send(text: string): void {
    this.#socket?.send(text, { host: '127.0.0.1', port: this.#nodePort })
  }

  #receive(text: string): void {
    if (!this.#isBooted || this.isOverloaded) return
    if (text.startsWith('SIP/2.0')) return this.#onResponse(text)
    const header: HeaderReader = (name) => new RegExp(`^${name}: *(.*)\r$`, 'im').exec(text)?.[1]
    // A repeated request gets the same answer and has no other effect.
    const request = header('Via')
    if (request === undefined) return
    const cachedResponse = this.#cachedResponses.get(request)
    if (cachedResponse !== undefined) return this.#send(cachedResponse)
    const body = text.slice(text.indexOf('\r\n\r\n') + 4)
    const [, method, extension = ''] = /^(\w+) sip:([^@]*)/.exec(text) ?? []
    this.requests.push(method!)
    const [status, etag] =
      method === 'CANCEL'
        ? [481]
        : this.status !== undefined
          ? [this.status]
          : method === 'PUBLISH'
            ? this.#acceptPublish(body, header)
            : [this.#runDialplan(extension, body)]
    const copied = ['Via', 'From', 'To', 'Call-ID', 'CSeq']
      .map((name) => `${name}: ${header(name)}\r\n`)
      .join('')
    const tag = etag === undefined ? '' : `SIP-ETag: ${etag}\r\n`
    const response = `SIP/2.0 ${status} Scripted\r\n${copied}${tag}Content-Length:  0\r\n\r\n`
    this.#cachedResponses.set(request, response)
    this.#send(response)
  }

  #onResponse(text: string): void {
    for (const [name, outbound] of this.#outbound) {
      if (outbound.sending === undefined || !text.includes(`branch=${outbound.sending.branch}\r`)) {
        continue
      }
      outbound.sending.cancel()
      outbound.sending = undefined
      outbound.tag = /^sip-etag: *(.*)\r$/im.exec(text)?.[1]
      this.#sendNext(name, outbound)
    }
  }

  /** The dialplan for messages of the node. */
  #runDialplan(extension: string, body: string): number {
    if ((this.hasOldDialplan ? /^\d$/ : /^\d\d?$/).test(extension)) {
      this.database.set(`DAYNIGHT/C${extension}`, body)
    } else if (this.hasFollowDialplan && (extension === 'dnd' || extension === 'forwarding')) {
      const [id, number = '', old, value = '', light] = body.split('/')
      const read = (): string => this.database.get(`${families[extension][0]}/${number}`) ?? ''
      if (old !== value && old === read()) this.setSwitch(extension, number, value)
      else if (light === 'light' && !this.hasOldDialplan) {
        this.setLamp(extension, number, read() !== '')
      }
      this.#send(
        this.#buildRequest(
          'MESSAGE',
          `answer-${id}`,
          'Content-Type: text/plain\r\n',
          `${id}/${read()}`,
        ),
      )
    } else if (this.hasFollowDialplan && extension === 'read' && !this.hasOldDialplan) {
      const [id, ...numbers] = body.split('/')
      const values = numbers.flatMap((number) =>
        this.followedFeatures.map(
          (kind) => this.database.get(`${families[kind][0]}/${number}`) ?? '',
        ),
      )
      this.#send(
        this.#buildRequest(
          'MESSAGE',
          `answer-${id}`,
          'Content-Type: text/plain\r\n',
          [id, ...values].join('/'),
        ),
      )
    } else return 404
    return 202
  }

  #acceptPublish(body: string, header: HeaderReader): readonly [status: number, etag?: string] {
    const name = eventPackages.find((known) => known === header('Event'))
    if (name === undefined) return [489]
    const tag = header('SIP-If-Match')
    if (tag === undefined && body === '') return [400]
    if (tag !== undefined && this.#tags.get(tag) !== name) return [412]
    if (tag !== undefined) this.#tags.delete(tag)
    const next = String(this.#nextTag++)
    this.#tags.set(next, name)
    if (body !== '') this.#applyPublishedBody(name, JSON.parse(body))
    return [200, next]
  }

  /** Asterisk takes a state with its own entity ID for its own, and publishes it again. */
  #applyPublishedBody(name: EventPackage, body: any): void {
    const isOwn = body.eid === this.eid
    if (body.type === 'refresh') {
      this.refreshes[name]++
      if (name === 'asterisk-devicestate') {
        for (const [device, state] of this.ownStates) this.#publishDevice(device, state)
      } else {
        for (const [mailbox, counts] of this.mailboxes) {
          if (counts.eid === this.eid) this.#publishMailbox(mailbox, counts)
        }
      }
    } else if (body.type === 'mailboxstate') {
      if (!body.uniqueid.startsWith('lampfield-mark')) {
        this.receivedStates.push(`${body.uniqueid} ${body.new}/${body.old}`)
      }
      if (isOwn) this.#publishMailbox(body.uniqueid, body)
      else this.mailboxes.set(body.uniqueid, { old: body.old, new: body.new, eid: body.eid })
    } else if (body.cachable === 1) {
      this.receivedStates.push(`${body.device} ${body.state}`)
      if (isOwn) this.#setOwn(body.device, body.state)
      else this.remoteStates.set(`${body.eid} ${body.device}`, body.state)
    } else if (isOwn) this.publishUncached(body.device, body.state)
  }
}
