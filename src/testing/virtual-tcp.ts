/**
 * Simulates what the kernels of two hosts do with a TCP connection. A LAN and a WAN differ only in
 * the `Path` between the hosts.
 */
import type { Cancel } from '../engine/basics/abort.ts'
import type { VirtualHost } from './virtual-host.ts'
import type { VirtualLan } from './virtual-lan.ts'
import type { FirewallAction, Route } from './virtual-line.ts'

const packetSize = { payloadBytes: 1400, headerBytes: 100, controlBytes: 60 }
/**
 * Linux retransmits a lost packet after one round trip plus `minMs`, doubles the wait after each
 * further loss, and gives up after about 15 minutes.
 */
const retransmission = { minMs: 200, maxMs: 120_000, maxCount: 15 }
/** A connection fills a link if more than this many of its packets wait for room in the buffer. */
const bulkPacketCount = 20
/** The time after which TCP first retransmits a SYN packet. Each further wait is twice as long. */
const synTimeoutMs = 1000

/** @internal One direction of a connection between two hosts. */
export class Path {
  readonly #route: Route

  constructor(
    readonly lan: VirtualLan,
    readonly from: VirtualHost,
    readonly to: VirtualHost,
    private readonly openedAt: number = lan.clock.now(),
  ) {
    this.#route = lan.route(from.name, to.name)
  }

  get isLocal(): boolean {
    return this.#route.length === 0
  }

  /** Whether the shortcuts for a LAN apply. See `VirtualLan.isFaithful`. */
  get hasShortcuts(): boolean {
    return this.isLocal && !this.lan.isFaithful
  }

  /** What a partition, an outage or a router currently does with packets, if they do not pass. */
  get fault(): FirewallAction | undefined {
    if (this.lan.drops(this.from.name, this.to.name)) return 'drop'
    for (const [wanLink] of this.#route) if (wanLink.isOut) return wanLink.outage
    for (const [{ forgotten }, direction] of this.#route) {
      if (forgotten === undefined || forgotten.at <= this.openedAt) continue
      return forgotten.resets === direction ? 'reset' : 'drop'
    }
    return undefined
  }

  get roundTripMs(): number {
    return this.#route.reduce((ms, [wanLink]) => ms + wanLink.roundTripMs + wanLink.delayMs, 0)
  }

  /** The earliest time at which all buffers on the way have room for another packet. */
  get bufferFreeAt(): number {
    let at = 0
    for (const [wanLink, direction] of this.#route) {
      at = Math.max(at, wanLink.bufferFreeAt(direction))
    }
    return at
  }

  /** Returns for how long a connection that fills this path must stall now, and uses that stall up. */
  takeStallMs(): number {
    let ms = 0
    for (const [wanLink] of this.#route) {
      ms += wanLink.nextStallMs
      wanLink.nextStallMs = 0
    }
    return ms
  }

  reverse(): Path {
    return new Path(this.lan, this.to, this.from, this.openedAt)
  }

  /**
   * Returns a packet's delay in milliseconds, and charges its bytes to each WAN link on the path.
   * The caller schedules the delivery.
   */
  transmit(bytes: number): number {
    if (this.isLocal) return this.lan.localDelayMs()

    const now = this.lan.clock.now()
    let ms = 0
    for (const [wanLink, direction] of this.#route) {
      ms += wanLink.transmitPacket(direction, bytes, now)
    }
    return ms
  }
}

/** @internal The outcome of an attempt to open a connection. */
export type SynResult =
  | { readonly kind: 'accepted'; readonly path: Path }
  | { readonly kind: 'refused' | 'silent' }

/**
 * @internal Sends SYN packets to an address until a host responds or `timeoutMs` has passed, and
 * then calls `onResult`.
 */
export function sendSyn(
  lan: VirtualLan,
  from: VirtualHost,
  address: string,
  timeoutMs: number,
  onResult: (result: SynResult) => void,
): Cancel {
  const timers: Cancel[] = []
  const cancel = (): void => {
    for (const cancelTimer of timers) cancelTimer()
  }
  const finish = (result: SynResult): void => {
    cancel()
    onResult(result)
  }

  const attempt = (retryMs: number): void => {
    timers.push(lan.clock.after(retryMs, () => attempt(2 * retryMs)))
    const { host, firewall } = lan.locate(from, address)
    const path = new Path(lan, from, host ?? from)
    const returnPath = path.reverse()
    const action = path.fault ?? returnPath.fault ?? firewall
    if (action === 'drop' && !path.hasShortcuts) return
    // Either the SYN or its response can be lost.
    if (lan.drawTcpLoss() || lan.drawTcpLoss()) return

    const respond = (): void => {
      if (action === 'drop') return finish({ kind: 'silent' })
      if (action !== undefined) return finish({ kind: 'refused' })
      if (returnPath.fault !== undefined || path.to.isPoweredOff) return

      const isListening = lan.endpointAt(path.to, address) !== undefined
      finish(isListening ? { kind: 'accepted', path } : { kind: 'refused' })
    }
    const { controlBytes } = packetSize
    const roundTripMs = path.transmit(controlBytes) + returnPath.transmit(controlBytes)
    timers.push(lan.clock.after(roundTripMs, respond))
  }

  timers.push(lan.clock.after(timeoutMs, () => finish({ kind: 'silent' })))
  attempt(synTimeoutMs)
  return cancel
}

/**
 * What a packet carries. `VirtualLan.loss` drops gossip before it is sent, and delays the rest. The
 * shortcuts of a LAN deliver a handshake at once.
 */
export type Payload = 'gossip' | 'handshake' | 'other'

interface Packet {
  readonly bytes: number
  readonly payload: Payload
  /** Called in the receiving process. Only the last packet of a message has it. */
  readonly onArrival: (() => void) | undefined
}

/** @internal One end of a TCP connection. It delivers data in order, or not at all. */
export class TcpSocket {
  /** Called in this end's process for each packet that arrives with data, unlike a close. */
  onData = (): void => {}
  /** Called once in this end's process, whichever end closes the connection. */
  onClose = (): void => {}
  /** Whether this end's process can still read and write. */
  isOpen = true
  #remote!: TcpSocket
  /** False once the kernel has discarded the connection, which can be before or after `isOpen`. */
  #isSending = true
  /** The packets that have not arrived yet. The first `#inFlightCount` of them are in flight. */
  #packets: Packet[] = []
  #inFlightCount = 0
  #lastArrivalAt = 0
  /** Set while the socket waits for room in a buffer, or for a retransmission. */
  #cancelWait: Cancel | undefined
  /** Incremented when the packets in flight are lost, so that their arrival timers do nothing. */
  #generation = 0
  #consecutiveLosses = 0
  /** Whether the socket waits to retransmit a packet that `VirtualLan.tcpLoss` has hit. */
  #hasGap = false

  /** Returns the two ends of a new connection: that of `path.from`, and that of `path.to`. */
  static pair(path: Path): [TcpSocket, TcpSocket] {
    const near = new TcpSocket(path)
    const far = new TcpSocket(path.reverse())
    near.#remote = far
    far.#remote = near
    return [near, far]
  }

  private constructor(readonly path: Path) {}

  send(bytes: number, payload: Payload, onArrival: () => void): void {
    if (!this.isOpen || !this.#isSending) return

    // A LAN is so fast that the process reads a whole message at once.
    const maxBytes = this.path.isLocal ? Number.POSITIVE_INFINITY : packetSize.payloadBytes
    let remainingBytes = bytes
    for (; remainingBytes > maxBytes; remainingBytes -= maxBytes) {
      this.#packets.push({ bytes: maxBytes, payload, onArrival: undefined })
    }
    this.#packets.push({ bytes: remainingBytes, payload, onArrival })
    this.#revealGap()
    this.#transmit()
  }

  /** Closes the connection in order: the other end first receives everything that was sent. */
  end(): void {
    this.send(0, 'other', () => this.#remote.drop())
    this.#close()
  }

  /** Closes the connection with a reset, which is not retransmitted if it is lost. */
  abort(): void {
    if (this.isOpen && this.#isSending) this.#sendReset()
    this.drop()
  }

  /** Closes this end without telling the other one. Packets in flight still arrive. */
  drop(): void {
    this.#stopSending()
    this.#close()
  }

  /** Retransmits without waiting for the backoff. */
  retransmitNow(): void {
    this.#cancelWait?.()
    this.#cancelWait = undefined
    this.#hasGap = false
    this.#transmit()
  }

  #close(): void {
    if (!this.isOpen) return
    this.isOpen = false
    this.onClose()
  }

  #stopSending(): void {
    this.#isSending = false
    this.#packets.length = this.#inFlightCount
  }

  #transmit(): void {
    const { path } = this
    const { clock } = path.lan
    while (this.#cancelWait === undefined && this.#inFlightCount < this.#packets.length) {
      const waitMs = path.bufferFreeAt - clock.now()
      if (waitMs <= 0.001) this.#transmitNextPacket()
      else this.#cancelWait = clock.after(waitMs, () => this.#onTurn())
    }
  }

  /** Transmits even if the buffer is full again, or one busy connection would starve all others. */
  #onTurn(): void {
    const isBulk = this.#packets.length - this.#inFlightCount > bulkPacketCount
    const stallMs = isBulk ? this.path.takeStallMs() : 0
    if (stallMs > 0) return this.#transmitAfter(stallMs)

    if (this.#inFlightCount < this.#packets.length) this.#transmitNextPacket()
    this.retransmitNow()
  }

  #transmitNextPacket(): void {
    const { clock } = this.path.lan
    const now = clock.now()
    const delayMs = this.#transmitPacket(this.#packets[this.#inFlightCount]!)
    this.#inFlightCount += 1
    this.#lastArrivalAt = Math.max(this.#lastArrivalAt, now + delayMs)

    const generation = this.#generation
    clock.after(this.#lastArrivalAt - now, () => {
      if (generation === this.#generation) this.#onPacketArrival()
    })
  }

  /** Returns the milliseconds until the packet arrives. */
  #transmitPacket({ bytes, payload }: Packet): number {
    const { path } = this
    if (payload === 'handshake' && path.hasShortcuts) return 0

    const { loss, random } = path.lan
    const isRetransmitted = loss > 0 && path.isLocal && payload !== 'gossip' && random() < loss
    const delayMs = path.transmit(bytes + packetSize.headerBytes)
    return isRetransmitted ? delayMs + retransmission.minMs : delayMs
  }

  #transmitAfter(ms: number): void {
    this.#cancelWait?.()
    this.#cancelWait = this.path.lan.clock.after(ms, () => this.retransmitNow())
  }

  #onPacketArrival(): void {
    const { fault, lan, from, to } = this.path
    if (fault === 'reset') this.#onReset()
    if (fault !== undefined || to.isPoweredOff) return this.#onLoss()
    if (lan.drawTcpLoss()) return this.#onRandomLoss()

    // If only the acknowledgements are lost, one packet arrives, and is then sent over and over.
    const isAckLost = lan.isFaithful && lan.drops(to.name, from.name)
    if (isAckLost && this.#consecutiveLosses > 0) return this.#onLoss()

    const packet = this.#packets.shift()!
    this.#inFlightCount -= 1
    this.#consecutiveLosses = 0
    if (isAckLost) {
      this.#packets.unshift({ ...packet, onArrival: undefined })
      this.#onLoss()
    }
    this.#remote.#receive(packet)
  }

  #onRandomLoss(): void {
    const isFollowed = this.#inFlightCount > 1
    this.#onLoss()
    this.#hasGap = true
    if (isFollowed) this.#revealGap()
  }

  /**
   * TCP's fast retransmit: if a later packet gets through, its acknowledgement shows the gap, and the
   * sender need not wait for the timeout.
   */
  #revealGap(): void {
    if (!this.#hasGap || this.path.lan.drawTcpLoss()) return
    this.#hasGap = false
    this.#transmitAfter(this.path.roundTripMs)
  }

  #onLoss(): void {
    this.#inFlightCount = 0
    this.#lastArrivalAt = 0
    this.#generation += 1
    this.#consecutiveLosses += 1

    const { minMs, maxMs, maxCount } = retransmission
    const { roundTripMs, from } = this.path
    if (!this.#isSending || from.isPoweredOff || this.#consecutiveLosses > maxCount) {
      return this.#onReset()
    }
    this.#transmitAfter(Math.min(maxMs, (roundTripMs + minMs) * 2 ** (this.#consecutiveLosses - 1)))
  }

  #receive({ bytes, onArrival }: Packet): void {
    if (!this.isOpen || !this.#isSending) {
      this.#stopSending()
      return this.#sendReset()
    }

    this.path.from.run(() => {
      if (this.isOpen && bytes > 0) this.onData()
      if (this.isOpen) onArrival?.()
    })
  }

  #sendReset(): void {
    const { path } = this
    const { clock } = path.lan
    // The margin keeps the reset behind the packets in flight, despite rounding.
    const behindDataMs = this.#lastArrivalAt - clock.now() + 0.001
    clock.after(Math.max(path.transmit(packetSize.controlBytes), behindDataMs), () => {
      if (path.fault === undefined) this.#remote.#onReset()
    })
  }

  #onReset(): void {
    this.#stopSending()
    if (this.isOpen) this.path.from.run(() => this.#close())
  }
}
