/**
 * Tells the local networks that this node is there, and hears the others: on each network card,
 * over IPv4 and IPv6, with the DNS records of libp2p. One side that hears the other is enough,
 * because it connects. `@libp2p/mdns` 12.0.34 sends only by the default route and over IPv4, so it
 * only makes the query at the start, in `first-query.ts`.
 *
 * Of nodes that have found each other, only the one with the smallest peer ID goes on announcing.
 * The others answer when they hear a new one.
 */
import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { BlockList } from 'node:net'
import type { NetworkInterfaceInfo } from 'node:os'
import { isDeepStrictEqual } from 'node:util'
import * as dns from 'dns-packet'
import { hostOf, reachable } from './address.ts'
import { networkCards } from './cards.ts'
import { every, systemClock, type Cancel } from '../environment.ts'

const port = 5353
const groups = { udp4: '224.0.0.251', udp6: 'ff02::fb' } as const
type Family = keyof typeof groups

const tickMs = 1000
/**
 * Two servers that start together can miss each other's first announcement, so a second one follows
 * soon.
 */
const quickTicks = 2
/** A server that starts hears all others before it says that it is alone. */
const usualTicks = 5
/** Keeps a packet below the usual limit of a network. */
const addressesMax = 6
/**
 * A node that was not heard for this time is new again: it was cut off, or has begun to announce
 * for the others.
 */
const heardMs = 12_000
const heardMax = 1000
const anyTag = /^_lampfield-[0-9a-f]{8}\._udp\.local$/

interface Card {
  readonly name: string
  readonly infos: readonly NetworkInterfaceInfo[]
  /** The multiaddresses of this node on it. */
  readonly addresses: readonly string[]
}

export interface DiscoveryOptions {
  /** Names the cluster in DNS records. */
  readonly serviceTag: string
  readonly cluster: string
  readonly peer: string
  /** The multiaddresses of this node. Cards that have none of them are not used. */
  readonly addresses: () => readonly string[]
  readonly isConnected: (peer: string) => boolean
  /** Whether the user chose the card. Then only hosts on its network are heard. */
  readonly isCardChosen: boolean
  /** `isOnLink`: the announcement cannot have passed a router. */
  readonly onPeer: (peer: string, addresses: string[], isOnLink: boolean) => void
  /**
   * A server of another cluster is on the same network. Older ones do not tell the name of their
   * cluster.
   */
  readonly onStranger: (host: string, cluster: string | undefined) => void
  /** Another program uses the port alone, so this node hears nothing. The others still hear it. */
  readonly onPortTaken: () => void
}

export class Discovery {
  readonly #sockets = new Map<Family, Socket>()
  #isStopped = false
  #cancel: Cancel = () => {}
  /** The nodes that have announced themselves of late, and from which addresses. */
  readonly #heard = new Map<string, { readonly hosts: Set<string>; readonly at: number }>()
  #isAnswerDue = false
  #announcedAt = Number.NEGATIVE_INFINITY
  #tickCount = 0
  #cards: readonly Card[] = []

  constructor(readonly options: DiscoveryOptions) {}

  async start(): Promise<void> {
    this.#cancel = every(systemClock, tickMs, () => void this.#tick())
    await this.#tick()
  }

  stop(): void {
    this.#isStopped = true
    this.#cancel()
    for (const socket of this.#sockets.values()) socket.close()
    this.#sockets.clear()
  }

  async #open(family: Family): Promise<void> {
    // A socket that is bound to the group gets no unicast, and routers do not forward this group.
    // In IPv6 the sender's address shows the link.
    const bound = family === 'udp4' && process.platform === 'linux' ? groups.udp4 : undefined
    const bind = async (to: number): Promise<Socket> => {
      const socket = createSocket({ type: family, reuseAddr: true, ipv6Only: family === 'udp6' })
      try {
        await once(socket.bind(to, to === port ? bound : undefined), 'listening')
        return socket
      } catch (error) {
        socket.close()
        throw error
      }
    }
    try {
      const socket = await bind(port).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'EADDRINUSE') throw error
        this.options.onPortTaken()
        return bind(0)
      })
      if (this.#isStopped) return void socket.close()
      const isGroupOnly = socket.address().address === groups.udp4
      // A card that went away makes errors until the next tick.
      socket
        .on('error', () => {})
        .on('message', (data, { address }) =>
          this.#hear(data, address, isGroupOnly || address.includes('%')),
        )
      this.#sockets.set(family, socket)
      // The new socket has joined no group and announced nothing.
      this.#cards = []
      socket.setMulticastTTL(255)
    } catch {
      // This machine does not have both families, or no file descriptor is free. The next tick
      // tries again.
    }
  }

  async #tick(): Promise<void> {
    for (const family of ['udp4', 'udp6'] as const)
      if (!this.#sockets.has(family)) await this.#open(family)
    const own = this.options.addresses()
    const all = Object.entries(networkCards()).map(([name, infos = []]): Card => {
      const addresses = own.filter((address) =>
        infos.some((info) => info.address === hostOf(address)),
      )
      return { name, infos, addresses }
    })
    const cards = all.filter(({ addresses }) => addresses.length > 0)
    this.#tickCount = isDeepStrictEqual(cards, this.#cards) ? this.#tickCount + 1 : 0
    this.#cards = cards
    for (const [peer, { at }] of this.#heard)
      if (at < systemClock.now() - heardMs) this.#heard.delete(peer)
    const isDue =
      this.#tickCount % usualTicks === 0 && !cards.every((card) => this.#isSpokenFor(card))
    if (isDue || this.#isAnswerDue || this.#tickCount < quickTicks) this.#announceEverywhere()
  }

  /** Whether a connected node with a smaller peer ID announces on this network. */
  #isSpokenFor(card: Card): boolean {
    const { peer, isConnected } = this.options
    return [...this.#heard].some(
      ([other, { hosts }]) =>
        other < peer && isConnected(other) && [...hosts].some((host) => isBehind(card, host)),
    )
  }

  #announceEverywhere(): void {
    ;[this.#announcedAt, this.#isAnswerDue] = [systemClock.now(), false]
    for (const [family, socket] of this.#sockets) void this.#announce(family, socket)
  }

  async #announce(family: Family, socket: Socket): Promise<void> {
    // The choice of the card counts for all packets of a socket, so one follows the other.
    for (const { name, infos, addresses } of this.#cards) {
      const info = infos.find((each) => each.family === (family === 'udp4' ? 'IPv4' : 'IPv6'))
      if (info !== undefined)
        await this.#send(socket, family, family === 'udp4' ? info.address : `::%${name}`, addresses)
    }
  }

  async #send(
    socket: Socket,
    family: Family,
    card: string,
    addresses: readonly string[],
  ): Promise<void> {
    const { serviceTag, cluster, peer } = this.options
    const name = `${peer.slice(-20)}.${serviceTag}`
    const texts = [
      ...addresses.slice(0, addressesMax).map((address) => `dnsaddr=${address}/p2p/${peer}`),
      `cluster=${cluster}`,
    ]
    const packet = dns.encode({
      type: 'response',
      flags: dns.AUTHORITATIVE_ANSWER,
      answers: [
        { name: serviceTag, type: 'PTR', ttl: 120, data: name },
        ...texts.map((data) => ({ name, type: 'TXT' as const, ttl: 120, data })),
      ],
    })
    try {
      socket.addMembership(groups[family], card)
    } catch {
      // It is a member already.
    }
    try {
      socket.setMulticastInterface(card)
      await new Promise((resolve) => socket.send(packet, port, groups[family], resolve))
    } catch {
      // The card has just gone, or its address is not usable yet. The next tick tries again.
    }
  }

  #hear(data: Uint8Array, host: string, isOnLink: boolean): void {
    const { serviceTag, peer, onPeer, onStranger } = this.options
    let packet: dns.DecodedPacket
    try {
      packet = dns.decode(Buffer.from(data))
    } catch {
      return
    }
    const { questions = [], answers = [] } = packet
    const tag = [...questions, ...answers].map(({ name }) => name).find((name) => anyTag.test(name))
    if (tag === undefined) return
    // Linux also delivers what arrives at other cards, if another program, such as Avahi, listens
    // there.
    if (this.options.isCardChosen && !this.#cards.some((card) => isBehind(card, host))) return
    const texts = answers.flatMap((answer) =>
      answer.type === 'TXT' ? [answer.data].flat().map(String) : [],
    )
    const found = texts.flatMap((text) => {
      const [, address, by] =
        /^dnsaddr=(\/ip[46]\/[0-9a-f.:]+\/tcp\/\d{1,5})\/p2p\/(\w{40,60})$/.exec(text) ?? []
      return address === undefined || by === undefined ? [] : [{ address, by }]
    })
    const [first] = found
    const cluster = texts.find((text) => text.startsWith('cluster='))?.slice(8)
    // An announcement comes over IPv4 and over IPv6, with the same addresses. An earlier release
    // also answers without its cluster, and begins with loopback then.
    if (tag !== serviceTag)
      return onStranger(
        cluster === undefined || first === undefined ? host : hostOf(first.address),
        cluster,
      )
    // A node asks when it starts.
    if (packet.type === 'query') return this.#answer()
    const addresses = found.map(({ address }) => address)
    if (first === undefined || first.by === peer) return
    if (cluster !== undefined) this.#noteAnnouncement(first.by, host)
    onPeer(first.by, reachable(addresses), isOnLink)
  }

  /** A new node must hear this one: it may wait for a dial, or let this one in only then. */
  #noteAnnouncement(peer: string, host: string): void {
    const [known, now] = [this.#heard.get(peer), systemClock.now()]
    if (this.#heard.size < heardMax)
      this.#heard.set(peer, { hosts: (known?.hosts ?? new Set<string>()).add(host), at: now })
    if (known === undefined && !this.options.isConnected(peer)) this.#answer()
  }

  /** Answers follow each other no faster than ticks. */
  #answer(): void {
    this.#isAnswerDue = true
    if (systemClock.now() >= this.#announcedAt + tickMs) this.#announceEverywhere()
  }
}

/** Whether a host is on the network of a card. */
function isBehind({ name, infos }: Card, host: string): boolean {
  const [address = '', scope] = host.split('%')
  if (scope !== undefined) return scope === name
  const network = new BlockList()
  for (const { cidr, family } of infos) {
    const [base, bits] = cidr?.split('/') ?? []
    if (base !== undefined)
      network.addSubnet(base, Number(bits), family === 'IPv4' ? 'ipv4' : 'ipv6')
  }
  return network.check(address, address.includes(':') ? 'ipv6' : 'ipv4')
}
