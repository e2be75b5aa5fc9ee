/** A socket for the mDNS group of one IP family, which sends and receives on chosen interfaces. */
import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import type { NetworkInterface } from '../interfaces.ts'

const mdnsPort = 5353
const multicastGroups = { udp4: '224.0.0.251', udp6: 'ff02::fb' } as const

export type SocketFamily = keyof typeof multicastGroups

export interface MulticastHandlers {
  /** `isOnLink`: the packet cannot have passed a router. */
  onPacket(data: Buffer, sender: string, isOnLink: boolean): void
  /** Another program has bound the port exclusively. The socket can still send. */
  onPortTaken(): void
  onError(error: unknown): void
}

export class MulticastSocket {
  /**
   * Linux lets a socket join an IPv4 group on 20 interfaces. These sockets join it on the others,
   * and Linux then delivers their packets to the main socket too.
   */
  readonly #overflowSockets: Socket[] = []

  private constructor(
    private readonly family: SocketFamily,
    private readonly socket: Socket,
    private readonly handlers: MulticastHandlers,
  ) {}

  /** Rejects if this machine lacks the family, or if no file descriptor is free. */
  static async open(family: SocketFamily, handlers: MulticastHandlers): Promise<MulticastSocket> {
    // A socket that is bound to the group gets no unicast, and routers do not forward this group.
    // In IPv6, the zone of the sender shows the link.
    const canBindGroup = family === 'udp4' && process.platform === 'linux'
    const binding = bind(family, mdnsPort, canBindGroup ? multicastGroups.udp4 : undefined)
    const socket = await binding.catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EADDRINUSE') throw error
      handlers.onPortTaken()
      return bind(family, 0)
    })

    // An interface that has gone causes errors until it leaves the list.
    socket.on('error', (error) => handlers.onError(error))
    socket.on('message', (data, { address }) => {
      handlers.onPacket(data, address, canBindGroup || address.includes('%'))
    })
    return new MulticastSocket(family, socket, handlers)
  }

  /** Joins the group on each interface, and sends its packet there. It never rejects. */
  async send<TInterface extends NetworkInterface>(
    interfaces: readonly TInterface[],
    packetFor: (iface: TInterface) => Uint8Array,
  ): Promise<void> {
    const group = multicastGroups[this.family]

    // The choice of the interface applies to the whole socket, so one packet follows the other.
    for (const iface of interfaces) {
      const localAddress = this.#localAddressOf(iface)
      if (localAddress === undefined) continue

      try {
        this.socket.setMulticastInterface(localAddress)
        this.#joinGroup(localAddress)
        const error = await new Promise((resolve) =>
          this.socket.send(packetFor(iface), mdnsPort, group, resolve),
        )
        if (error) this.handlers.onError(error)
      } catch (error) {
        // The interface has just gone, or its address is not usable yet.
        this.handlers.onError(error)
      }
    }
  }

  /** Call it when the interfaces have changed: one that has gone keeps its place in a socket. */
  closeOverflowSockets(): void {
    for (const groupSocket of this.#overflowSockets.splice(0)) groupSocket.close()
  }

  close(): void {
    this.closeOverflowSockets()
    this.socket.close()
  }

  #localAddressOf({ name, infos }: NetworkInterface): string | undefined {
    if (this.family === 'udp4') return infos.find(({ family }) => family === 'IPv4')?.address
    return infos.some(({ family }) => family === 'IPv6') ? `::%${name}` : undefined
  }

  #joinGroup(localAddress: string): void {
    const group = multicastGroups[this.family]
    for (const groupSocket of [this.socket, ...this.#overflowSockets]) {
      if (tryJoinGroup(groupSocket, group, localAddress) !== 'full') return
    }

    const groupSocket = createSocket(this.family)
    if (tryJoinGroup(groupSocket, group, localAddress) === 'joined') {
      this.#overflowSockets.push(groupSocket)
    } else groupSocket.close()
  }
}

async function bind(family: SocketFamily, port: number, address?: string): Promise<Socket> {
  const socket = createSocket({ type: family, reuseAddr: true, ipv6Only: family === 'udp6' })
  try {
    await once(socket.bind(port, address), 'listening')
    socket.setMulticastTTL(255)
    return socket
  } catch (error) {
    socket.close()
    throw error
  }
}

/** Joining also fails if the socket is in the group already. */
function tryJoinGroup(
  socket: Socket,
  group: string,
  localAddress: string,
): 'joined' | 'full' | 'failed' {
  try {
    socket.addMembership(group, localAddress)
    return 'joined'
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOBUFS' ? 'full' : 'failed'
  }
}
