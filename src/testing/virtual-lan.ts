/** The virtual network, with cuts, packet loss and suspended hosts. */
import type { Cancel, Clock } from '../cluster/environment.ts'
import type { Identity } from '../cluster/network/identity.ts'
import type { Network, NetworkHandlers } from '../cluster/network/network.ts'
import type { VirtualClock } from './virtual-clock.ts'

/** After at most this time, each end of a cut connection notices the cut. */
const noticeMs = 4000
const resendMs = 400
/** TCP sends a lost packet again after this time. */
const repeatMs = 200
/** Each node chooses so many neighbours. Messages are forwarded between a node and those that it chose, in both directions, as in gossipsub. */
const chosenMax = 6

/**
 * The network of a virtual cluster. Connections deliver messages in order or lose them. A cut stops messages at once, and each end notices it at
 * another time.
 */
export class VirtualLan {
  readonly #hosts = new Map<string, VirtualHost>()
  readonly #cuts = new Set<string>()
  readonly #deliveries = new Map<string, number>()
  #loss = 0
  #messageCount = 0
  /** When the loss or a cut changed last. */
  changedAt = 0

  constructor(
    readonly clock: VirtualClock,
    readonly random: () => number,
  ) {}

  /** Cuts the path between two hosts. */
  cut(a: string, b: string): void {
    this.changedAt = this.clock.now()
    this.#cuts.add(pathOf(a, b))
    const [one, other] = [this.host(a).network, this.host(b).network]
    if (one === undefined || other === undefined) return
    this.clock.after(this.random() * noticeMs, () => this.isCut(a, b) && this.host(a).run(() => one.lose(other)))
    this.clock.after(this.random() * noticeMs, () => this.isCut(a, b) && this.host(b).run(() => other.lose(one)))
  }

  /** Cuts all paths between the groups. Hosts that are not named form another group. */
  partition(...groups: readonly (readonly string[])[]): void {
    const groupOf = (name: string): number => groups.findIndex((group) => group.includes(name))
    const names = [...this.#hosts.keys()]
    for (const a of names) for (const b of names) if (a < b && groupOf(a) !== groupOf(b)) this.cut(a, b)
  }

  /** Ends all cuts. */
  heal(): void {
    this.changedAt = this.clock.now()
    this.#cuts.clear()
    for (const { network } of this.#hosts.values()) if (network !== undefined) this.announce(network)
  }

  isCut(a: string, b: string): boolean {
    return this.#cuts.size > 0 && this.#cuts.has(pathOf(a, b))
  }

  /** The share of packets that are lost, from 0 to 1. A published message is lost with its packet, and everything else arrives later. */
  get loss(): number {
    return this.#loss
  }

  set loss(share: number) {
    this.changedAt = this.clock.now()
    this.#loss = share
  }

  /** Suspends a host as SIGSTOP does: nothing runs there, and messages wait. */
  pause(name: string): void {
    this.host(name).pause()
  }

  resume(name: string): void {
    this.host(name).resume()
  }

  /** @internal */
  host(name: string): VirtualHost {
    const host = this.#hosts.get(name) ?? new VirtualHost(this.clock)
    this.#hosts.set(name, host)
    return host
  }

  /** @internal Multicast DNS. */
  announce(network: VirtualNetwork): void {
    for (const { network: other } of this.#hosts.values()) {
      if (other === undefined || other === network || this.isCut(network.name, other.name)) continue
      this.deliver(network, other, () => other.handlers?.onDiscover(network.peer, network.addresses()))
      this.deliver(other, network, () => network.handlers?.onDiscover(other.peer, other.addresses()))
    }
  }

  /** @internal With `onLost` it is sent again after a short cut, as TCP does. */
  deliver(from: VirtualNetwork, to: VirtualNetwork, arrive: () => void, onLost?: () => void): void {
    const path = `${from.name}>${to.name}`
    const lateMs = onLost !== undefined && this.#loss > 0 && this.random() < this.#loss ? repeatMs : 0
    const at = Math.max(this.#deliveries.get(path) ?? 0, this.clock.now() + lateMs + 0.2 + this.random() * (this.#loss > 0 ? 20 : 2))
    this.#deliveries.set(path, at)
    const send = (): void => {
      if (!this.isCut(from.name, to.name)) return this.host(to.name).run(arrive)
      if (onLost === undefined) return
      if (from.isConnected(to) && to.isConnected(from)) this.clock.after(resendMs, send)
      else onLost()
    }
    this.clock.after(at - this.clock.now(), send)
  }

  /** @internal */
  nextMessage(): number {
    this.#messageCount += 1
    return this.#messageCount
  }
}

const ignore = (): void => {}
const pathOf = (a: string, b: string): string => (a < b ? `${a}-${b}` : `${b}-${a}`)

/** One computer: it runs at most one node. */
class VirtualHost {
  network: VirtualNetwork | undefined
  #waiting: (() => void)[] | undefined

  constructor(readonly clock: VirtualClock) {}

  get isPaused(): boolean {
    return this.#waiting !== undefined
  }

  pause(): void {
    this.#waiting ??= []
  }

  resume(): void {
    const waiting = this.#waiting ?? []
    this.#waiting = undefined
    for (const task of waiting) task()
  }

  run(task: () => void): void {
    if (this.#waiting === undefined) task()
    else this.#waiting.push(task)
  }
}

/** @internal The network of one node. */
export class VirtualNetwork implements Network {
  peer = ''
  handlers: NetworkHandlers | undefined
  /** By peer ID, with the time of the connection. */
  readonly connections = new Map<string, { readonly to: VirtualNetwork; readonly since: number }>()
  readonly #chosen = new Set<VirtualNetwork>()
  readonly #seen = new Set<number>()
  #bytesIn = 0

  constructor(
    readonly lan: VirtualLan,
    readonly name: string,
  ) {}

  /** The clock of a node on this host. Its tasks end when the node is killed. */
  clock(machine: { readonly clockOffsetMs: number; readonly workMs: number }): Clock {
    const { clock } = this.lan
    let nowMs = 0
    return {
      now: () => (nowMs = Math.max(nowMs + machine.workMs, clock.now())),
      wallMs: () => clock.wallMs() + machine.clockOffsetMs,
      after: (delayMs, task): Cancel => {
        const busyMs = Math.max(0, nowMs - clock.now())
        return this.#after(busyMs + delayMs, task)
      },
    }
  }

  /** Nothing happens on a suspended host, and nothing in a process that was killed. */
  #after(delayMs: number, task: () => void): Cancel {
    return this.lan.clock.after(delayMs, () => this.lan.host(this.name).run(() => !this.#isKilled && task()))
  }

  #isKilled = false

  async start(identity: Identity, handlers: NetworkHandlers): Promise<void> {
    ;[this.peer, this.handlers] = [identity.peerId, handlers]
    this.lan.host(this.name).network = this
    this.lan.announce(this)
  }

  async stop(): Promise<void> {
    this.#end()
    for (const { to } of this.connections.values()) this.lan.deliver(this, to, () => to.lose(this))
  }

  /** Ends the process without a farewell. After a power failure (`isSilent`) the others notice nothing. */
  kill(isSilent: boolean): void {
    this.#isKilled = true
    this.#end()
    if (isSilent) return
    for (const { to } of this.connections.values()) this.lan.deliver(this, to, () => to.lose(this))
  }

  #end(): void {
    const host = this.lan.host(this.name)
    if (host.network === this) host.network = undefined
    this.handlers = undefined
  }

  addresses(): string[] {
    return [`/${this.name}/1`]
  }

  dial(addresses: readonly string[], peer?: string): Promise<string | undefined> {
    return new Promise((resolve) => {
      this.#after(this.lan.random() * 10, () => {
        const to = addresses.map((address) => this.#answering(address)).find((found) => found !== undefined)
        if (to === undefined || (peer ?? to.peer) !== to.peer) return resolve(undefined)
        this.#open(to)
        to.#open(this)
        resolve(to.peer)
      })
    })
  }

  /** The node that takes connections at this address. */
  #answering(address: string): VirtualNetwork | undefined {
    const [, name = ''] = address.split('/')
    const { network: to, isPaused } = this.lan.host(name)
    return isPaused || to === this || this.handlers === undefined || this.lan.isCut(this.name, name) ? undefined : to
  }

  disconnect(peer: string): void {
    const to = this.connections.get(peer)?.to
    if (to === undefined) return
    this.lose(to)
    this.lan.deliver(this, to, () => to.lose(this))
  }

  greet(peer: string): void {
    const to = this.connections.get(peer)?.to
    if (to === undefined) return
    // Each ping is one byte.
    const arrive = (at: VirtualNetwork, from: VirtualNetwork, isAck: boolean): void => {
      if (!at.isConnected(from)) return
      at.#bytesIn += 1
      at.handlers!.onGreeting?.(from.peer, isAck)
      if (!isAck) this.lan.deliver(at, from, () => arrive(from, at, true), ignore)
    }
    this.lan.deliver(this, to, () => arrive(to, this, false), ignore)
  }

  isConnected(to: VirtualNetwork): boolean {
    return this.handlers !== undefined && this.connections.get(to.peer)?.to === to
  }

  #open(to: VirtualNetwork): void {
    const known = this.connections.get(to.peer)?.to
    if (known === to) return
    // A machine that was set back to a snapshot has the same key, and resets its old connections.
    if (known !== undefined) this.lose(known)
    this.connections.set(to.peer, { to, since: this.lan.clock.now() })
    this.#choose()
    this.lan.host(this.name).run(() => this.handlers?.onConnect(to.peer))
  }

  /** This end of a connection closes. */
  lose(to: VirtualNetwork): void {
    if (this.connections.get(to.peer)?.to !== to) return
    this.connections.delete(to.peer)
    this.#chosen.delete(to)
    this.#choose()
    this.handlers?.onDisconnect(to.peer, `/${to.name}`)
  }

  #choose(): void {
    for (const { to } of this.connections.values()) if (this.#chosen.size < chosenMax) this.#chosen.add(to)
  }

  /** When a process ends, its host refuses connections, unless the host has failed as well. */
  async isRefused(address: string): Promise<boolean> {
    const [, name = ''] = address.split('/')
    return this.lan.host(name).network === undefined && !this.lan.isCut(this.name, name) && this.lan.random() < 0.5
  }

  publish(data: Uint8Array): void {
    this.#send(data, this.lan.nextMessage(), [...this.connections.values()])
  }

  #send(data: Uint8Array, id: number, connections: readonly { readonly to: VirtualNetwork }[]): void {
    this.#seen.add(id)
    for (const { to } of connections) {
      if (this.lan.random() >= this.lan.loss) this.lan.deliver(this, to, () => to.#receive(data, id, this))
    }
  }

  #receive(data: Uint8Array, id: number, neighbour: VirtualNetwork): void {
    if (this.handlers === undefined) return
    // TCP answers data with a reset when this end has closed the connection.
    if (!this.isConnected(neighbour)) return this.lan.deliver(this, neighbour, () => this.isConnected(neighbour) || neighbour.lose(this))
    if (this.#seen.has(id)) return
    this.#seen.add(id)
    this.#bytesIn += data.length
    if (!this.handlers.onMessage(data, neighbour.peer)) return
    const others = [...this.connections.values()].filter(({ to }) => to !== neighbour && (this.#chosen.has(to) || to.#chosen.has(this)))
    this.#send(data, id, others)
  }

  async *request(peer: string, data: Uint8Array): AsyncGenerator<Uint8Array> {
    const parts = await new Promise<Uint8Array[]>((resolve, reject) => {
      const to = this.connections.get(peer)?.to
      if (to === undefined || !this.isConnected(to)) return reject(new Error('there is no direct connection'))
      const fail = (): void => reject(new Error('no answer'))
      this.#after(3000, fail)
      const answer = (): void => {
        if (!to.isConnected(this)) return reject(new Error('it has closed the connection'))
        const parts = [...to.handlers!.onRequest(this.peer, data)]
        // A process that has ended meanwhile, or has closed the connection, gets no answer.
        this.lan.deliver(to, this, () => (this.isConnected(to) ? resolve(parts) : this.handlers !== undefined && fail()), fail)
      }
      this.lan.deliver(this, to, answer, fail)
    })
    for (const part of parts) this.#bytesIn += part.length
    yield* parts
  }

  stats(): Readonly<Record<string, number>> {
    return { bytes_in: this.#bytesIn }
  }
}
