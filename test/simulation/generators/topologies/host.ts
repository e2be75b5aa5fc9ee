/**
 * One server in a random topology, with the operations and faults that a history can apply to it.
 */
import { once } from 'node:events'
import type { Node, NodeOptions } from 'lampfield'
import type { VirtualLine } from 'lampfield/testing'
import { VirtualServer } from '../../../../src/testing/virtual-cluster.ts'
import type { RandomHistory } from '../random-history.ts'
import { hasDisk } from '../settings.ts'
import type { Release } from '../../../support/releases.ts'

/** A function that ends an injected fault. */
export type EndFault = () => unknown

interface HostOptions {
  readonly name: string
  readonly entityId: string
  readonly peers: readonly string[]
  readonly wanLink: VirtualLine | undefined
  readonly parent: Host | undefined
}

export class Host {
  server: VirtualServer
  readonly name: string
  /** The host's entity ID, which is also the name of the device (its lamp) that it publishes. */
  entity: string
  /** The WAN link of this host's site. The first site has none. */
  readonly wanLink: VirtualLine | undefined
  /**
   * A host that this one can always connect to, which guarantees that the topology is connected.
   */
  readonly parent: Host | undefined
  readonly depth: number
  /** The earlier release that this host runs, or undefined for the current code. */
  release: Release | undefined
  partner: Host | undefined
  isStandby = false
  lamp: 'INUSE' | 'RINGING' = 'INUSE'
  state: 'running' | 'down' | 'paused' = 'down'
  /**
   * The devices whose state has disappeared on this host since the history last drained this list.
   */
  readonly lostLamps: string[] = []
  /**
   * The alarms that a hook would have seen raised but not cleared, across restarts, as `<kind>
   * <server>`.
   */
  readonly activeAlarms = new Set<string>()
  /** The signal of the last task of `lead` that this host has started. */
  #leading: AbortSignal | undefined
  readonly #history: RandomHistory

  constructor(
    history: RandomHistory,
    { name, entityId, peers, wanLink, parent }: HostOptions,
    settings: NodeOptions,
  ) {
    this.#history = history
    this.server = new VirtualServer(history, name, {
      ...settings,
      entityId,
      peers,
      log: history.createNodeLog(name),
    })
    this.name = name
    this.entity = entityId
    this.wanLink = wanLink
    this.parent = parent
    this.depth = parent === undefined ? 0 : parent.depth + 1
  }

  get node(): Node {
    return this.server.node
  }

  get shownLamps(): string {
    return this.node.list('device_state').map(Object.values).join(' ')
  }

  /** The sorted names of the members that this host's node considers live. */
  get liveNames(): string[] {
    const live = this.node.members().filter(({ status }) => status !== 'dead' && status !== 'left')
    return live.map(({ name }) => name).sort()
  }

  /** Every other level of the topology calls `lead`, so the leader is often not the oldest host. */
  get isCandidate(): boolean {
    return this.release === undefined && this.depth % 2 === 1
  }

  get runsTask(): boolean {
    return this.#leading?.aborted === false
  }

  get hasMetParent(): boolean {
    const knownServersJson = JSON.stringify(this.server.disk.get('servers') ?? [])
    return this.parent === undefined || knownServersJson.includes(`"${this.parent.name}"`)
  }

  lampOf(other: Host): unknown {
    return this.node.get('device_state', other.entity)
  }

  async start(): Promise<void> {
    if (!hasDisk(this.server.options)) this.loseDisk()

    const prepare = async (): Promise<void> => {
      if (this.isStandby) this.node.standBy(true)
      await this.#publishLamp()
    }
    await this.server.start({ prepare }, (node) => this.#recordEvents(node))
    this.state = 'running'
    if (this.isCandidate) this.#lead()
  }

  stop(options: { returnMs: number }): Promise<void> {
    this.state = 'down'
    return this.server.stop(options)
  }

  kill(options: { power: boolean }): void {
    this.state = 'down'
    this.server.kill(options)
  }

  /**
   * Wipes the disk. The recorded alarms go too, because the next incarnation cannot know about
   * them.
   */
  loseDisk(): void {
    this.server.disk.clear()
    this.activeAlarms.clear()
  }

  /** Puts a new machine at this host's address. It has the same name, but another entity ID. */
  replaceHardware(entityId: string): void {
    const { servers } = this.#history
    const replacement = new VirtualServer(this.#history, this.name, {
      ...this.server.options,
      entityId,
    })
    replacement.release = this.server.release
    servers[servers.indexOf(this.server)] = replacement

    this.server = replacement
    this.entity = entityId
    this.activeAlarms.clear()
  }

  changeLamp(): void {
    this.lamp = this.lamp === 'INUSE' ? 'RINGING' : 'INUSE'
    if (this.state !== 'down') this.#history.hub.host(this.name).run(() => void this.#publishLamp())
  }

  /** Toggles this host's device state, and writes a mailbox if the host has the `mwi` channel. */
  writeLampAndMailbox(): void {
    this.changeLamp()
    if (this.server.options.channels?.length === 1) return

    const newMessages = Math.floor(100 * this.#history.random())
    void this.node.set('mwi', `${this.name}@default`, { newMessages, oldMessages: 0 })
  }

  toggleStandby(): void {
    this.isStandby = !this.isStandby
    this.node.standBy(this.isStandby)
  }

  pause(): EndFault {
    const { hub } = this.#history
    this.state = 'paused'
    hub.pause(this.name)

    return () => {
      this.state = 'running'
      hub.resume(this.name)
    }
  }

  /**
   * Blocks the host's event loop for 0.8 s out of every 2 s, until the returned function is called.
   */
  stallRegularly(): EndFault {
    const { clock, hub } = this.#history
    const stall = (): void => {
      hub.pause(this.name)
      cancel = clock.after(800, resume)
    }
    const resume = (): void => {
      cancel = clock.after(1200, stall)
      hub.resume(this.name)
    }
    let cancel = clock.after(0, stall)

    return () => {
      cancel()
      hub.resume(this.name)
    }
  }

  #lead(): void {
    const call = this.node.lead('device_state', {}, (leading) => {
      this.#leading = leading
      return once(leading, 'abort')
    })
    call.catch((error) => {
      if (error.code !== 'not-running') throw error
    })
  }

  #publishLamp(): Promise<void> {
    return this.node.set('device_state', this.entity, this.lamp)
  }

  #recordEvents(node: Node): void {
    node.addEventListener('change', ({ detail: { key, after } }) => {
      if (after === undefined && this.release === undefined) this.lostLamps.push(key)
    })
    if (this.release !== undefined) return

    node.addEventListener('condition', ({ detail: { kind, server, severity, phase } }) => {
      if (severity !== 'alarm') return
      if (phase === 'over') this.activeAlarms.delete(`${kind} ${server}`)
      else this.activeAlarms.add(`${kind} ${server}`)
    })
  }
}
