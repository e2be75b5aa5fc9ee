/**
 * A UDP socket for multicast DNS (mDNS) over either IPv4 or IPv6. It joins the mDNS group and sends
 * packets on the network interfaces that the caller selects. `mdns-supplement.ts` uses it to
 * announce this node and to discover others.
 */
import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import type { NetworkInterface } from '../../network/interfaces.ts'

const mdnsPort = 5353
const multicastGroups = { udp4: '224.0.0.251', udp6: 'ff02::fb' } as const

export type SocketFamily = keyof typeof multicastGroups

export interface MulticastHandlers {
  onPacket(data: Buffer, sender: string): void
  /**
   * Called if another program has bound the mDNS port exclusively. The socket can then only send.
   */
  onPortTaken(): void
  onError(error: unknown): void
}

export class MulticastSocket {
  /**
   * Extra sockets for machines with many interfaces. Linux lets one socket join an IPv4 multicast
   * group on at most 20 interfaces. The extra sockets join on the remaining interfaces, and Linux
   * then delivers the packets from those interfaces to the main socket too.
   */
  readonly #overflowSockets: Socket[] = []

  private constructor(
    private readonly family: SocketFamily,
    private readonly socket: Socket,
    private readonly handlers: MulticastHandlers,
  ) {}

  /**
   * Opens the socket. Rejects if this machine does not support the IP family, or if the process is
   * out of file descriptors.
   */
  static async open(family: SocketFamily, handlers: MulticastHandlers): Promise<MulticastSocket> {
    // Where possible, bind to the mDNS group address, to be sure that received packets come from
    // the local network. On Linux, such an IPv4 socket receives only that group's packets, which
    // routers do not forward.
    const canBindGroup = family === 'udp4' && process.platform === 'linux'
    const binding = bind(family, mdnsPort, canBindGroup ? multicastGroups.udp4 : undefined)
    const socket = await binding.catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EADDRINUSE') throw error
      handlers.onPortTaken()
      return bind(family, 0)
    })

    // Errors are expected after a network interface has been removed, until the caller refreshes
    // its list of interfaces.
    socket.on('error', (error) => handlers.onError(error))
    socket.on('message', (data, { address }) => handlers.onPacket(data, address))
    return new MulticastSocket(family, socket, handlers)
  }

  /**
   * Joins the multicast group on each interface, and sends the packet from `packetFor` there. Never
   * rejects.
   */
  async send<TInterface extends NetworkInterface>(
    interfaces: readonly TInterface[],
    packetFor: (iface: TInterface) => Uint8Array,
  ): Promise<void> {
    const group = multicastGroups[this.family]

    // Send one packet at a time, because `setMulticastInterface` applies to the whole socket.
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
        // Sending fails if the interface has just been removed, or if its address is not usable
        // yet. Report the error and go on with the next interface.
        this.handlers.onError(error)
      }
    }
  }

  /**
   * Call this when the interfaces change, because a removed interface still counts towards a
   * socket's limit.
   */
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
    // The workers of `node:cluster` would otherwise share one socket, and each packet would reach
    // only one of them. Other programs can still bind the port.
    await once(socket.bind({ port, address, exclusive: true }), 'listening')
    socket.setMulticastTTL(255)
    return socket
  } catch (error) {
    socket.close()
    throw error
  }
}

/**
 * Joins a multicast group on one interface. Returns `full` if the socket has no membership slot
 * left, and `failed` for any other error, including when it has already joined.
 */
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
