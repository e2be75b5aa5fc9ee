/**
 * An Asterisk for tests, which does what the real one was seen to do with
 * res_pjsip_publish_asterisk and the dialplan of the setup.
 */
import { systemUdp, type Udp, type UdpSocket } from '../../../src/asterisk/sip/udp.ts'
import { systemClock, type Cancel, type Clock } from '../../../src/cluster/environment.ts'
import { combineDeviceStates, type DeviceState } from '../../../src/model/device-state.ts'
import { freePort } from '../machine.ts'

const packages = ['asterisk-devicestate', 'asterisk-mwi'] as const
type Package = (typeof packages)[number]
type Body = Readonly<Record<string, unknown>>
type Header = (name: string) => string | undefined

/** One outbound-publish: a request at a time, and all others wait, without a limit. */
interface Outbound {
  readonly queue: Body[]
  sending?: { readonly branch: string; cancel: Cancel } | undefined
  tag?: string | undefined
}

export interface Counts {
  readonly old: number
  readonly new: number
}

export interface ScriptedOptions {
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
const saveMs = 1000

const isCustom = (device: string): boolean => device.startsWith('Custom:')

/**
 * Tags are numbers from one counter that begins at 0. It reads nothing while it starts, not even
 * answers. `refresh` is answered with all own states, behind all that waits. The last report of a
 * mailbox replaces all others.
 */
export class ScriptedAsterisk {
  readonly eid: string
  /** Own device states. While it does not run: those that it will start with. */
  readonly own = new Map<string, DeviceState>()
  /** Own mailboxes, as in the voicemail spool. */
  readonly spool: Map<string, Counts>
  /** Asterisk's database, by `family/key`. */
  readonly database = new Map<string, string>()
  /** States of other servers, by `eid device`. */
  readonly told = new Map<string, DeviceState>()
  readonly mailboxes = new Map<string, Counts & { readonly eid: string }>()
  /**
   * All states and mailboxes that it was told, in order, as text. The marks of the node are left
   * out, since no phone shows them.
   */
  readonly heard: string[] = []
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
  follows = true
  /** The switches of this setting. */
  followed: readonly (keyof typeof families)[] = []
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
  readonly #stored = new Map<string, DeviceState>()
  /** Takes back the changes of the database that are not saved yet, the last one first. */
  #unsaved: (() => void)[] = []
  /** By the `Via` header of the request. */
  readonly #answers = new Map<string, string>()
  readonly #tags = new Map<string, Package>()
  readonly #outbound = new Map<Package, Outbound>()
  readonly #nodePort: number
  readonly #version: number
  readonly #udp: Udp
  readonly #clock: Clock
  #socket: UdpSocket | undefined
  #cancelBoot: Cancel = () => {}
  #nextTag = 0
  #branches = 0
  #isBooted = false
  #port: number

  constructor(eid: string, nodePort: number, options: ScriptedOptions = {}) {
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
    for (const name of packages) this.#outbound.set(name, { queue: [] })
    for (const [device, state] of this.own) if (isCustom(device)) this.#stored.set(device, state)
    this.#cancelBoot = this.#clock.after(bootMs, () => (this.#isBooted = true))
    if (this.status !== undefined) return
    // In the order of its modules.
    for (const [device, state] of this.own) {
      if (!isCustom(device)) this.#publishDevice(device, state)
    }
    this.reload()
    for (const [device, state] of this.#stored) this.#publishDevice(device, state)
    this.reloadVoicemail()
  }

  /** Ends the process. Only its spool remains, and its database as it was saved. */
  kill(): void {
    this.#socket?.close()
    this.#socket = undefined
    this.#cancelBoot()
    this.#isBooted = this.isOverloaded = false
    for (const { sending } of this.#outbound.values()) sending?.cancel()
    for (const each of [this.#outbound, this.#tags, this.#answers, this.told, this.mailboxes]) {
      each.clear()
    }
    this.#nextTag = 0
    for (const undo of this.#unsaved.splice(0)) undo()
    for (const device of this.own.keys()) if (isCustom(device)) this.own.delete(device)
    for (const [device, state] of this.#stored) this.own.set(device, state)
  }

  /** A day passes in which the node does not use its publications. */
  expirePublications(): void {
    this.#tags.clear()
  }

  /** `core reload` */
  reload(): void {
    for (const name of packages) this.#publish(name, { type: 'refresh' })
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
    if (isCustom(device)) this.#stored.set(device, state)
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
    this.#write<DeviceState>(this.#stored, lamp, state)
    this.#setOwn(lamp, state)
  }

  /** An event that Asterisk does not keep. */
  pass(device: string, state: DeviceState): void {
    this.#publish('asterisk-devicestate', { type: 'devicestate', device, state, cachable: 0 })
  }

  /** A message arrives, or is read or deleted. */
  setMailbox(mailbox: string, fresh: number, old = 0): void {
    this.spool.set(mailbox, { old, new: fresh })
    this.#publishMailbox(mailbox, { old, new: fresh })
  }

  /** The combined state of a device. */
  device(device: string): DeviceState {
    const others = [...this.told]
      .filter(([name]) => name.endsWith(` ${device}`))
      .map(([, state]) => state)
    return combineDeviceStates([...others, this.own.get(device) ?? 'INVALID'])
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
  isWaiting(mailbox: string): boolean {
    return (this.mailboxes.get(mailbox)?.new ?? 0) > 0
  }

  /** Changes the database, which is saved a moment later. */
  #write<Value>(table: Map<string, Value>, key: string, value: Value | undefined): void {
    const put = (next: Value | undefined): void =>
      void (next === undefined ? table.delete(key) : table.set(key, next))
    const before = table.get(key)
    const undo = (): void => put(before)
    put(value)
    this.#unsaved.unshift(undo)
    this.#clock.after(saveMs, () => (this.#unsaved = this.#unsaved.filter((each) => each !== undo)))
  }

  #setOwn(device: string, state: DeviceState): void {
    if (this.#version > 16 && (this.own.get(device) ?? 'UNKNOWN') === state) return
    this.own.set(device, state)
    this.#publishDevice(device, state)
  }

  #publishDevice(device: string, state: DeviceState): void {
    this.#publish('asterisk-devicestate', { type: 'devicestate', device, state, cachable: 1 })
  }

  #publishMailbox(mailbox: string, { old, new: fresh }: Counts): void {
    this.mailboxes.set(mailbox, { old, new: fresh, eid: this.eid })
    this.#publish('asterisk-mwi', { type: 'mailboxstate', uniqueid: mailbox, old, new: fresh })
  }

  #publish(name: Package, body: Body): void {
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

  #sendNext(name: Package, outbound: Outbound): void {
    const next = outbound.sending === undefined ? outbound.queue.shift() : undefined
    if (next === undefined) return
    const tag = outbound.tag === undefined ? '' : `SIP-If-Match: ${outbound.tag}\r\n`
    const text = this.#request(
      'PUBLISH',
      name,
      `Event: ${name}\r\n${tag}Expires: 60\r\nContent-Type: application/json\r\n`,
      JSON.stringify(next),
    )
    const sending = (outbound.sending = { branch: `z9hG4bKPj${this.#branches}`, cancel: () => {} })
    const endMs = this.#clock.now() + timers.giveUpMs
    const send = (pauseMs: number): void => {
      if (this.#clock.now() < endMs) {
        this.#send(text)
        sending.cancel = this.#clock.after(pauseMs, () =>
          send(Math.min(2 * pauseMs, timers.longestMs)),
        )
        return
      }
      // This message is lost.
      outbound.sending = undefined
      this.#sendNext(name, outbound)
    }
    send(timers.firstMs)
  }

  #request(method: string, callId: string, headers: string, body: string): string {
    const branch = `z9hG4bKPj${++this.#branches}`
    return (
      `${method} sip:lampfield@127.0.0.1:${this.#nodePort} SIP/2.0\r\nVia: SIP/2.0/UDP 127.0.0.1:${this.#port};rport;branch=${branch}\r\n` +
      `From: <sip:lampfield@127.0.0.1>;tag=a\r\nTo: <sip:lampfield@127.0.0.1>\r\nCall-ID: ${callId}\r\nCSeq: ${this.#branches} ${method}\r\n` +
      `${headers}Max-Forwards: 70\r\nContent-Length:  ${Buffer.byteLength(body)}\r\n\r\n${body}`
    )
  }

  #send(text: string): void {
    this.#socket?.send(text, { host: '127.0.0.1', port: this.#nodePort })
  }

  #receive(text: string): void {
    if (!this.#isBooted || this.isOverloaded) return
    if (text.startsWith('SIP/2.0')) return this.#answered(text)
    const header: Header = (name) => new RegExp(`^${name}: *(.*)\r$`, 'im').exec(text)?.[1]
    // A repeated request gets the same answer and has no other effect.
    const request = header('Via')
    if (request === undefined) return
    const known = this.#answers.get(request)
    if (known !== undefined) return this.#send(known)
    const body = text.slice(text.indexOf('\r\n\r\n') + 4)
    const [, method, extension = ''] = /^(\w+) sip:([^@]*)/.exec(text) ?? []
    this.requests.push(method!)
    const [status, etag] =
      method === 'CANCEL'
        ? [481]
        : this.status !== undefined
          ? [this.status]
          : method === 'PUBLISH'
            ? this.#accept(body, header)
            : [this.#dial(extension, body)]
    const copied = ['Via', 'From', 'To', 'Call-ID', 'CSeq']
      .map((name) => `${name}: ${header(name)}\r\n`)
      .join('')
    const tag = etag === undefined ? '' : `SIP-ETag: ${etag}\r\n`
    const answer = `SIP/2.0 ${status} Scripted\r\n${copied}${tag}Content-Length:  0\r\n\r\n`
    this.#answers.set(request, answer)
    this.#send(answer)
  }

  #answered(text: string): void {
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
  #dial(extension: string, body: string): number {
    if ((this.hasOldDialplan ? /^\d$/ : /^\d\d?$/).test(extension)) {
      this.database.set(`DAYNIGHT/C${extension}`, body)
    } else if (this.follows && (extension === 'dnd' || extension === 'forwarding')) {
      const [id, number = '', old, value = '', light] = body.split('/')
      const read = (): string => this.database.get(`${families[extension][0]}/${number}`) ?? ''
      if (old !== value && old === read()) this.setSwitch(extension, number, value)
      else if (light === 'light' && !this.hasOldDialplan) {
        this.setLamp(extension, number, read() !== '')
      }
      this.#send(
        this.#request('MESSAGE', `answer-${id}`, 'Content-Type: text/plain\r\n', `${id}/${read()}`),
      )
    } else if (this.follows && extension === 'read' && !this.hasOldDialplan) {
      const [id, ...numbers] = body.split('/')
      const values = numbers.flatMap((number) =>
        this.followed.map((kind) => this.database.get(`${families[kind][0]}/${number}`) ?? ''),
      )
      this.#send(
        this.#request(
          'MESSAGE',
          `answer-${id}`,
          'Content-Type: text/plain\r\n',
          [id, ...values].join('/'),
        ),
      )
    } else return 404
    return 202
  }

  #accept(body: string, header: Header): readonly [status: number, etag?: string] {
    const name = packages.find((known) => known === header('Event'))
    if (name === undefined) return [489]
    const tag = header('SIP-If-Match')
    if (tag === undefined && body === '') return [400]
    if (tag !== undefined && this.#tags.get(tag) !== name) return [412]
    if (tag !== undefined) this.#tags.delete(tag)
    const next = String(this.#nextTag++)
    this.#tags.set(next, name)
    if (body !== '') this.#take(name, JSON.parse(body))
    return [200, next]
  }

  /** Asterisk takes a state with its own entity ID for its own, and publishes it again. */
  #take(name: Package, body: any): void {
    const isOwn = body.eid === this.eid
    if (body.type === 'refresh') {
      this.refreshes[name]++
      if (name === 'asterisk-devicestate') {
        for (const [device, state] of this.own) this.#publishDevice(device, state)
      } else {
        for (const [mailbox, counts] of this.mailboxes) {
          if (counts.eid === this.eid) this.#publishMailbox(mailbox, counts)
        }
      }
    } else if (body.type === 'mailboxstate') {
      if (!body.uniqueid.startsWith('lampfield-mark')) {
        this.heard.push(`${body.uniqueid} ${body.new}/${body.old}`)
      }
      if (isOwn) this.#publishMailbox(body.uniqueid, body)
      else this.mailboxes.set(body.uniqueid, { old: body.old, new: body.new, eid: body.eid })
    } else if (body.cachable === 1) {
      this.heard.push(`${body.device} ${body.state}`)
      if (isOwn) this.#setOwn(body.device, body.state)
      else this.told.set(`${body.eid} ${body.device}`, body.state)
    } else if (isOwn) this.pass(body.device, body.state)
  }
}
