/**
 * Generates random histories in which lasting values cross a narrow link for longer than any timeout.
 * With a short round trip, the link looks like a LAN. Downloads may share it, and TCP may stall on it.
 * At the end, the writer restarts. Run them with `npm run simulate -- --transfers`.
 */
import type { VirtualLine, VirtualServer } from 'lampfield/testing'
import { RandomHistory } from './random-history.ts'
import type { HistoryOptions } from './settings.ts'

const db = 'shared_db'
const channels = ['device_state', db]
const valueBytes = 1000

/** How long the link needs to carry the values once. The longest timeout of a connection is 60 s. */
const transferMs = { min: 65_000, max: 100_000 }

/** A traffic shaper lets a ping pass at once, so even a narrow link can look like a LAN. */
const shaperBurstBytes = 3000

/** How long TCP stalls on a full link, and how often. */
const stalls = { ms: { min: 1000, max: 4000 }, intervalMs: { min: 8000, max: 25_000 } }

/** The time in which a restarted server must reconnect and send a small feed, on an idle link. */
const lampDelay = { baseMs: 5000, roundTrips: 20 }

/** Runs the history for a seed, and throws if it violates invariant 1, 10, 24 or 25. */
export async function simulateTransfers(seed: number, options: HistoryOptions = {}): Promise<void> {
  await new TransferHistory(seed, options).run()
}

class TransferHistory extends RandomHistory {
  readonly #linkOptions = {
    roundTripMs: this.pick([1, 1, 1, 40, 600]),
    kbitPerSecond: this.pick([64, 128, 500]),
    bufferMs: this.pick([50, 400, 1000]),
    nat: this.chance(0.3),
  }
  readonly #downloadCount = this.pick([0, 0, 1, 3])
  readonly #hasStalls = this.chance(0.5)
  /** The share of the link that the downloads leave. */
  readonly #bytesPerMs = this.#linkOptions.kbitPerSecond / 8 / (1 + this.#downloadCount)
  readonly #valueCount = Math.round((this.#between(transferMs) * this.#bytesPerMs) / valueBytes)
  /** What shows that a node has given up on the link since the transfer began. */
  readonly #problems: { readonly invariant: number; readonly problem: string }[] = []

  async run(): Promise<void> {
    const office = await this.#addServers(this.pick([1, 1, 2]))
    const branchSize = this.pick([1, 1, 2])
    const names = Array.from({ length: branchSize }, (_, n) => `server${office.length + n + 1}`)
    const link = this.hub.line(names, this.#linkOptions)
    link.burstBytes = this.pick([0, shaperBurstBytes, shaperBurstBytes])
    const occasion = this.pick(['burst', 'batches', 'join', 'healing'] as const)
    this.log('==', occasion, this.#valueCount, 'values', names, this.#linkOptions)
    this.log(
      '==',
      this.#downloadCount,
      'downloads, stalls:',
      this.#hasStalls,
      'burst:',
      link.burstBytes,
    )

    let writer = this.pick(office)
    if (occasion === 'join') {
      await this.#write(writer, this.#valueCount)
      link.competingFlows = this.#downloadCount
    }
    await this.#addServers(branchSize)
    if (occasion !== 'join') {
      await this.pass(15_000 + 5000 * this.random())
      writer = this.pick(this.servers)
      link.competingFlows = this.#downloadCount
    }

    if (occasion === 'healing') {
      link.isOut = true
      await this.#write(writer, this.#valueCount)
      await this.pass(70_000 + 5000 * this.random())
      link.isOut = false
    }

    for (const server of this.servers) this.#watch(server)
    if (occasion === 'burst') await this.#write(writer, this.#valueCount)
    if (occasion === 'batches') await this.#write(writer, this.pick([10, 200]))
    await this.#expectTransfer(link)
    await this.#expectLampAfterRestart(writer, link)
  }

  #between({ min, max }: { readonly min: number; readonly max: number }): number {
    return min + this.random() * (max - min)
  }

  async #addServers(count: number): Promise<VirtualServer[]> {
    const servers: VirtualServer[] = []
    while (servers.length < count) {
      const log = this.createNodeLog(`server${this.servers.length + 1}`)
      const [server] = await this.add(1, { channels, peers: ['server1'], log })
      await server.node.set('device_state', server.name, 'INUSE')
      servers.push(server)
    }
    return servers
  }

  /** Writes random text, which compression cannot shrink by more than a quarter. */
  async #write({ node }: VirtualServer, batchSize: number): Promise<void> {
    for (let number = 1; number <= this.#valueCount; number += 1) {
      const bytes = Uint8Array.from({ length: 0.75 * valueBytes }, () => 256 * this.random())
      void node.set(db, `file/${number}`, Buffer.from(bytes).toString('base64'))
      if (number % batchSize === 0) await this.pass(5)
    }
  }

  #watch({ name, node, network }: VirtualServer): void {
    const report = (invariant: number, problem: string): void =>
      void this.#problems.push({ invariant, problem: `${name} ${problem}` })

    node.addEventListener('change', ({ detail: { key, after } }) => {
      if (after === undefined) report(10, `lost the lamp of ${key}`)
    })

    const { handlers } = network
    const onDisconnect = handlers!.onDisconnect.bind(handlers)
    handlers!.onDisconnect = (...args) => {
      report(24, `lost its connection with ${args[1]}`)
      onDisconnect(...args)
    }

    // A request that is still queued behind a transfer may time out, and is then repeated.
    const request = network.request.bind(network)
    network.request = async function* (peer, data) {
      let hasBegun = false
      try {
        for await (const part of request(peer, data)) {
          hasBegun = true
          yield part
        }
      } catch (error) {
        if (hasBegun) report(24, `abandoned a response: ${String(error)}`)
        throw error
      }
    }
  }

  /** Each server on the far side may fetch the values once from a feed, and once by a Merkle diff. */
  async #expectTransfer(link: VirtualLine): Promise<void> {
    const endAt = this.now + 4 * transferMs.max + 60_000
    const isBehind = ({ node }: VirtualServer): boolean =>
      node.channels().find(({ channel }) => channel === db)!.keys < this.#valueCount ||
      node.list('device_state').length < this.servers.length

    let stallAt = this.now + this.#between(stalls.intervalMs)
    while (this.servers.some(isBehind)) {
      if (this.#hasStalls && this.now >= stallAt) {
        link.nextStallMs = this.#between(stalls.ms)
        stallAt = this.now + this.#between(stalls.intervalMs)
        this.log('== TCP stalls for', link.nextStallMs, 'ms')
      }
      await this.pass(1000)
      const [first] = this.#problems
      if (first !== undefined) this.fail(first.invariant, first.problem)
      if (this.now > endAt) this.fail(1, `${this.servers.find(isBehind)!.name} is still behind`)
    }
    this.log('== the link has carried', link.bytes, 'bytes')
  }

  /** The deadline is far shorter than the transfer of the values, which all servers now have. */
  async #expectLampAfterRestart(writer: VirtualServer, link: VirtualLine): Promise<void> {
    link.competingFlows = 0
    link.nextStallMs = 0
    await this.pass(transferMs.max)

    const ending = this.pick(['crash', 'stop', 'planned restart'] as const)
    this.log('==', writer.name, 'ends:', ending)
    if (ending === 'crash') writer.kill()
    else await writer.stop(ending === 'stop' ? {} : { returnMs: 15_000 })
    await this.pass(3000 * this.random())
    await writer.start()
    await writer.node.set('device_state', writer.name, 'RINGING')

    const isDark = ({ node }: VirtualServer): boolean =>
      node.get('device_state', writer.name) !== 'RINGING'
    const limitMs = lampDelay.baseMs + lampDelay.roundTrips * link.roundTripMs
    const tookMs = await this.until(() => !this.servers.some(isDark), limitMs, 50)
    if (tookMs === undefined) {
      this.fail(
        25,
        `${this.servers.find(isDark)!.name} lacks the lamp of the restarted ${writer.name}`,
      )
    }
    this.log('== the lamp has arrived after', tookMs, 'ms')
  }
}
