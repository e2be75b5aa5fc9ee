/**
 * Emulates WAN links for tests and benchmarks. IP packets are routed through this process, which
 * delays or drops them, so that the kernel's real TCP runs over the link.
 */
import { execFileSync, spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import type { Readable, Writable } from 'node:stream'
import type { Direction } from '../../src/testing/virtual-line.ts'
import { ip, type Lifetime } from './lan.ts'

export interface WanLinkOptions {
  readonly roundTripMs?: number
  /** The bandwidth in each direction. */
  readonly kbitPerSecond?: number
  /** The size of the link's queue. A packet that would wait longer than this is dropped. */
  readonly bufferMs?: number
  /** The maximum packet size. Larger packets are dropped silently, without an ICMP error. */
  readonly mtu?: number
  /** Puts the branch behind NAT, so that it cannot accept incoming connections. Requires `nft`. */
  readonly nat?: boolean
}

/**
 * Copies packets between the TUN device `$ARGV[0]` and stdio. It is written in Perl, because
 * Node.js has no ioctl and every Debian system has Perl.
 */
const tunRelayScript = `
open(my $tun, '+<', '/dev/net/tun') or die $!;
ioctl($tun, 0x400454ca, my $request = pack('Z16sx22', $ARGV[0], 0x1001)) or die $!;
syswrite(STDERR, 'open');
vec(my $both = '', 0, 1) = 1;
vec($both, fileno($tun), 1) = 1;
my $input = '';
while (select(my $ready = $both, undef, undef, undef)) {
  if (vec($ready, fileno($tun), 1) and sysread($tun, my $packet, 65536)) { syswrite(STDOUT, $packet) if ord($packet) >> 4 == 4 }
  next unless vec($ready, 0, 1);
  sysread(STDIN, $input, 65536, length $input) or exit;
  while (length $input >= 4 and length $input >= (my $length = unpack('x2n', $input))) { syswrite($tun, substr($input, 0, $length, '')) }
}`

const inHost = (host: string, ...command: string[]): void =>
  void execFileSync('ip', ['netns', 'exec', host, ...command])

/** Makes the last host of a `Lan` the default router of the others, and returns that host. */
export function addRouter(hosts: readonly string[]): string {
  const router = hosts.at(-1)!
  inHost(router, 'sh', '-c', 'echo 1 > /proc/sys/net/ipv4/ip_forward')
  for (const host of hosts.slice(0, -1)) {
    ip(`-n ${host} route add default via 10.77.0.${hosts.length}`)
  }
  return router
}

let linkCount = 0

/** A branch office with one host, connected to the head office's router by an emulated WAN link. */
export class WanLink {
  readonly host: string = `lampfield-${randomUUID()}`
  readonly #number = (linkCount += 1)
  readonly address: string = `10.78.${this.#number}.2`
  readonly #device = `line${this.#number}`
  /** Set this to simulate an outage, during which all packets are dropped. */
  isOut = false
  /** Extra delay that is added to the round-trip time. */
  delayMs = 0
  /** The bytes carried in each direction, including IP and TCP headers. */
  readonly bytes = { up: 0, down: 0 }

  /** Gives each fault a new connection mark or public address. */
  #faultCount = 0

  private constructor(
    readonly options: WanLinkOptions,
    private readonly router: string,
  ) {}

  static async open(
    lifetime: Lifetime,
    router: string,
    options: WanLinkOptions = {},
  ): Promise<WanLink> {
    const link = new WanLink(options, router)
    const { host, address } = link
    const device = link.#device
    ip(`netns add ${host}`)
    lifetime.onTestFinished(() => ip(`netns delete ${host}`))
    const relayProcesses = [host, router].map((namespace) =>
      spawn('ip', ['netns', 'exec', namespace, 'perl', '-e', tunRelayScript, device]),
    )
    lifetime.onTestFinished(() =>
      relayProcesses.forEach((relayProcess) => relayProcess.kill('SIGKILL')),
    )
    await Promise.all(relayProcesses.map(({ stderr }) => once(stderr, 'data')))
    ip(`-n ${host} link set lo up`)
    ip(`-n ${host} address add ${address}/32 dev ${device}`)
    for (const namespace of [host, router]) ip(`-n ${namespace} link set ${device} up`)
    // Select CUBIC, Linux's default congestion control, which fills every buffer. The test machine
    // may be configured with a different one.
    ip(`-n ${host} route add default dev ${device} congctl cubic`)
    ip(`-n ${router} route add ${address} dev ${device}`)
    const masqueradeChain = `chain out { type nat hook postrouting priority 100; iifname ${device} masquerade; };`
    const blockInboundChain = `chain in { type filter hook forward priority 0; oifname ${device} ct state new drop; };`
    if (options.nat === true) {
      inHost(router, 'nft', `table ip ${device} { ${masqueradeChain} ${blockInboundChain} }`)
    }
    link.#forwardPackets('up', relayProcesses[0]!.stdout, relayProcesses[1]!.stdin)
    link.#forwardPackets('down', relayProcesses[1]!.stdout, relayProcesses[0]!.stdin)
    return link
  }

  /**
   * Saturates the branch's upload with a TCP stream to a host in the head office, as a backup
   * would. Returns a function that stops the stream.
   */
  async saturateUpload(lifetime: Lifetime, host: string, address: string): Promise<() => void> {
    const run = (namespace: string, code: string) =>
      spawn('ip', ['netns', 'exec', namespace, process.execPath, '-e', code])
    const port = 9000 + this.#number
    const sink = run(
      host,
      `net.createServer((socket) => socket.resume()).listen(${port}, () => console.log('listening'))`,
    )
    await once(sink.stdout, 'data')
    const source = run(
      this.host,
      `fs.createReadStream('/dev/zero').pipe(net.connect(${port}, '${address}'))`,
    )
    const stop = (): void => [source, sink].forEach((child) => child.kill('SIGKILL'))
    lifetime.onTestFinished(stop)
    return stop
  }

  /**
   * Makes the router drop the packets of all open TCP connections, as a firewall does that has lost
   * its table. It answers those in the direction `resets` with a TCP reset. New connections work.
   */
  forgetConnections(resets?: Direction): void {
    this.#faultCount += 1
    const isUnknown = `meta l4proto tcp ct mark != ${this.#faultCount}`
    const verdictOf = (direction: Direction): string =>
      direction === resets ? 'reject with tcp reset' : 'drop'
    this.#setRules('forgotten', [
      `tcp flags & (syn | ack) == syn ct mark set ${this.#faultCount}`,
      `iifname ${this.#device} ${isUnknown} ${verdictOf('up')}`,
      `oifname ${this.#device} ${isUnknown} ${verdictOf('down')}`,
      'ct state invalid drop',
    ])
  }

  /** Gives a branch behind NAT a new public address. No host answers at the old one. */
  changePublicAddress(): void {
    this.#faultCount += 1
    ip(`-n ${this.router} address flush dev eth0`)
    ip(`-n ${this.router} address add 10.77.0.${100 + this.#faultCount}/24 dev eth0`)
  }

  /** Gives the branch and a host of the head office a second address each, and returns the two. */
  addBackupPath(officeHost: string): readonly [office: string, branch: string] {
    const office = '10.77.0.99'
    const branch = `10.78.${this.#number}.3`
    ip(`-n ${officeHost} address add ${office}/24 dev eth0`)
    ip(`-n ${this.host} address add ${branch}/32 dev ${this.#device}`)
    ip(`-n ${this.router} route add ${branch} dev ${this.#device}`)
    return [office, branch]
  }

  /** Blocks the path to one address of the head office. */
  failPathTo(address: string, verdict: 'drop' | 'reject' = 'drop'): void {
    this.#setRules('failed_path', [`ip daddr ${address} ${verdict}`, `ip saddr ${address} drop`])
  }

  restorePaths(): void {
    this.#setRules('failed_path', [])
  }

  /** Makes the router refuse new connections to the branch. */
  rejectDials(): void {
    const isDial = `oifname ${this.#device} tcp flags & (syn | ack) == syn`
    this.#setRules('dials', [`${isDial} reject with tcp reset`])
  }

  /** Returns the address of the head office to which the branch has a TCP connection. */
  connectedAddress(): string {
    const command = ['netns', 'exec', this.host, 'ss', '-Htn', 'state', 'established']
    return /10\.77\.0\.\d+/.exec(execFileSync('ip', command, { encoding: 'utf8' }))![0]
  }

  /** Replaces the rules of a chain that filters the packets which the router forwards. */
  #setRules(name: string, rules: readonly string[]): void {
    const chain = `ip ${this.#device} ${name}`
    const commands = [
      `add table ip ${this.#device}`,
      `add chain ${chain} { type filter hook forward priority 0; }`,
      `flush chain ${chain}`,
      ...rules.map((rule) => `add rule ${chain} ${rule}`),
    ]
    inHost(this.router, 'nft', commands.join('; '))
  }

  #forwardPackets(direction: Direction, from: Readable, to: Writable): void {
    const { roundTripMs = 40, kbitPerSecond = 100_000, bufferMs = 300, mtu = 1500 } = this.options
    const queue: { readonly packet: Buffer; readonly at: number }[] = []
    let [unparsed, busyUntil] = [Buffer.alloc(0), 0]
    const deliver = (): void => {
      while (queue.length > 0 && queue[0]!.at <= performance.now()) to.write(queue.shift()!.packet)
      if (queue.length > 0) {
        setTimeout(deliver, Math.max(0, queue[0]!.at - performance.now())).unref()
      }
    }
    to.on('error', () => {})
    from.on('data', (data: Buffer) => {
      for (
        unparsed = Buffer.concat([unparsed, data]);
        unparsed.length >= 4 && unparsed.length >= unparsed.readUInt16BE(2);
      ) {
        const [packet, now] = [unparsed.subarray(0, unparsed.readUInt16BE(2)), performance.now()]
        unparsed = unparsed.subarray(packet.length)
        if (this.isOut || packet.length > mtu || busyUntil > now + bufferMs) continue
        this.bytes[direction] += packet.length
        busyUntil = Math.max(busyUntil, now) + (8 * packet.length) / kbitPerSecond
        if (queue.push({ packet, at: busyUntil + (roundTripMs + this.delayMs) / 2 }) === 1) {
          deliver()
        }
      }
    })
  }
}
