/**
 * What a scenario of the network contract can do, on the virtual network and on the real one. A
 * _world_ has the hosts `a`, `b` and `c` on one LAN, and the host `far` behind a WAN link.
 */
import assert from 'node:assert/strict'
import type { Direction, FirewallAction } from '../../../src/testing/virtual-line.ts'
import type { Driver, DriverMethod, NetworkEvent } from './driver.ts'

export const lanHosts = ['a', 'b', 'c'] as const
export type LanHost = (typeof lanHosts)[number]
export type HostName = LanHost | 'far'

export interface Layout {
  /** The WAN link. Without it, there is no host `far`. */
  readonly link?: {
    readonly roundTripMs: number
    readonly kbitPerSecond?: number
    readonly nat?: 'closed' | 'forwarded'
  }
  /** Whether nodes use mDNS. They do not by default. */
  readonly hasDiscovery?: boolean
}

/** The process in which a driver runs. */
export interface DriverProcess {
  call(method: DriverMethod, args: readonly unknown[]): Promise<unknown>
  freeze(): void
  thaw(): void
  crash(): void
}

export abstract class World {
  /** The name of each node that was started, by peer ID. */
  readonly names = new Map<string, string>()

  abstract now(): number
  abstract sleep(ms: number): Promise<void>
  /** Drops the packets from one host to the other, until `heal` is called. */
  abstract cut(from: LanHost, to: LanHost): void
  abstract heal(): void
  /** Sets or removes a firewall for new connections to a host. */
  abstract setFirewall(host: LanHost, action: FirewallAction | undefined): void
  /** Sets or removes a firewall, on the router, for new connections to `far`. */
  abstract setLinkFirewall(action: FirewallAction | undefined): void
  /** Begins or ends an outage of the WAN link. */
  abstract setOutage(action: FirewallAction | undefined): void
  /** Makes the router of the WAN link forget all connections. See `VirtualLine.forgotten`. */
  abstract forgetConnections(resets?: Direction): void
  /** Ends all nodes of a host without a packet. Starting a node there turns the host on again. */
  abstract powerOff(host: LanHost): void
  protected abstract spawn(
    host: HostName,
    report: (event: NetworkEvent) => void,
  ): Promise<DriverProcess>

  /** Starts a node. Its name is that of its host, with a suffix for later nodes, as in `b2`. */
  async start(name: `${HostName}${'' | 2}`): Promise<TestNode> {
    const node = new TestNode(this, name)
    const host = name.replace('2', '') as HostName
    node.process = await this.spawn(host, (event) => node.record(event))
    node.startedAt = this.now()
    node.peer = await node.call('start')
    node.address = (await node.call('addresses'))[0]!
    this.names.set(node.peer, name)
    return node
  }

  partition(a: LanHost, b: LanHost): void {
    this.cut(a, b)
    this.cut(b, a)
  }

  async until(condition: () => boolean | Promise<boolean>, limitMs = 30_000): Promise<boolean> {
    for (const endAt = this.now() + limitMs; !(await condition()); await this.sleep(20)) {
      if (this.now() > endAt) return false
    }
    return true
  }

  /** Resolves with the result of a call, and with whether the call took at least `timeoutMs`. */
  async timed<Result>(
    timeoutMs: number,
    call: () => Promise<Result>,
  ): Promise<[Result, 'before the timeout' | 'at the timeout']> {
    const startedAt = this.now()
    const result = await call()
    const isEarly = this.now() < startedAt + 0.95 * timeoutMs
    return [result, isEarly ? 'before the timeout' : 'at the timeout']
  }
}

/** How long `TestNode.saw` waits for events that should not come. */
const quietMs = 250

/** These events come at moments, or in numbers, that no scenario can predict. */
const irregularEvents = new Set(['data', 'discover'])

export class TestNode {
  process!: DriverProcess
  peer = ''
  address = ''
  startedAt = 0
  /** All events, each with the time at which it was reported. */
  readonly events: (NetworkEvent & { readonly at: number })[] = []
  #checkedCount = 0

  constructor(
    private readonly world: World,
    readonly name: string,
  ) {}

  record(event: NetworkEvent): void {
    this.events.push({ ...event, at: this.world.now() })
  }

  call<Method extends DriverMethod>(
    method: Method,
    ...args: Parameters<Driver[Method]>
  ): Promise<Awaited<ReturnType<Driver[Method]>>> {
    return this.process.call(method, args) as Promise<Awaited<ReturnType<Driver[Method]>>>
  }

  eventsOf(type: string): TestNode['events'] {
    return this.events.filter((event) => event.type === type)
  }

  /** The regular events since the last call of `saw` or `forget`, such as `message b hello`. */
  get news(): string[] {
    return this.events
      .slice(this.#checkedCount)
      .filter(({ type }) => !irregularEvents.has(type))
      .map(({ type, peer, text }) => {
        const words = [type, peer === undefined ? peer : this.world.names.get(peer), text]
        return words.filter((word) => word !== undefined).join(' ')
      })
  }

  /** Waits for exactly these events, in this order, and checks that no other one follows. */
  async saw(...expected: string[]): Promise<void> {
    await this.world.until(() => this.news.length >= expected.length)
    await this.world.sleep(quietMs)
    assert.deepEqual({ [this.name]: this.news }, { [this.name]: expected })
    this.forget()
  }

  /** Waits for one event, whichever others there are. */
  async sees(event: string): Promise<void> {
    const hasSeen = await this.world.until(() => this.news.includes(event))
    assert.ok(hasSeen, `${this.name} did not see "${event}", only: ${this.news.join(', ')}`)
  }

  forget(): void {
    this.#checkedCount = this.events.length
  }

  /** Dials another node, waits until both are connected, and forgets the events up to then. */
  async connect(other: TestNode): Promise<void> {
    await this.call('dial', [other.address], { responseMs: 10_000 })
    await this.sees(`connect ${other.name}`)
    await other.sees(`connect ${this.name}`)
    this.forget()
    other.forget()
  }
}
