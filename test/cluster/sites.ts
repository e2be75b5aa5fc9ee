/**
 * Random histories of a head office and its branches, behind lines that are slow, full or out.
 * `npm run simulate -- --sites` runs them.
 */
import { AssertionError } from 'node:assert'
import { VirtualCluster, type VirtualLine, type VirtualServer } from 'lampfield/testing'

/** The times that the manual states. */
const stated = { nearMs: 3000, farMs: 15_000, slowMs: 60_000, outageMs: 10_000, pauseMs: 2000 }
/**
 * Until everything is right again after the longest pause between two dials, with a handshake on
 * the slowest line and one that fails.
 */
const healMs = 180_000
/**
 * A line that was full counts as slow for some pings more, and its connections can have been
 * replaced.
 */
const calmMs = 60_000

/** Throws at the first moment at which invariant 1, 5, 9 or 10 does not hold. */
export async function simulateSites(
  seed: number,
  { steps = 12, isVerbose = false } = {},
): Promise<void> {
  const cluster = new VirtualCluster({ seed })
  const { clock, hub, random, servers } = cluster
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)]!
  /** A promise is weakest at its limit, which a uniform draw never reaches. */
  const upTo = (limitMs: number): number => limitMs * Math.min(1, 2 * random())
  const log = (...what: readonly unknown[]): void =>
    void (isVerbose && process.stdout.write(`${clock.now().toFixed(1)} ${what.join(' ')}\n`))
  const fail = (invariant: number, problem: string): never => {
    throw new AssertionError({
      message: `invariant ${invariant}: at ${clock.now().toFixed(1)} ms ${problem}`,
    })
  }

  /** Each server has a lamp with its name. */
  const lamps = new Map<VirtualServer, 'INUSE' | 'RINGING'>()
  const lineOf = new Map<VirtualServer, VirtualLine>()
  const shows = (viewer: VirtualServer, { name }: VirtualServer): unknown =>
    viewer.node.get('device_state', name)
  /** Whether the present disturbance can take the lamp of a server from a viewer. */
  let mayLose = (_viewer: VirtualServer, _server: VirtualServer): boolean => true
  let away: VirtualServer | undefined
  const faults: (() => never)[] = []
  let fullAt = -Infinity
  /** On a narrow line, each sync makes the round trip long. */
  let hasSlowLine = false

  function watch(viewer: VirtualServer): void {
    viewer.node.addEventListener('member', ({ detail }) =>
      log(viewer.name, 'sees', detail.name, detail.to),
    )
    viewer.node.addEventListener('change', ({ detail: { key, after } }) => {
      const server = servers.find(({ name }) => name === key)!
      const invariant = viewer === away ? 9 : 10
      if (after === undefined && !mayLose(viewer, server))
        faults.push(() => fail(invariant, `${viewer.name} lost the lamp of ${key}`))
    })
  }

  async function start(server: VirtualServer): Promise<void> {
    await server.start({
      prepare: () => server.node.set('device_state', server.name, lamps.get(server)!),
    })
    watch(server)
  }

  /** Lamps change all the time. */
  async function pass(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= 1000) {
      const server = pick(servers)
      if (server !== away && random() < 0.3) {
        lamps.set(server, lamps.get(server) === 'INUSE' ? 'RINGING' : 'INUSE')
        void server.node.set('device_state', server.name, lamps.get(server)!)
      }
      await clock.advance(Math.min(left, 1000), () => faults[0]?.())
      if (lines.some(({ isFull }) => isFull)) fullAt = clock.now()
    }
  }

  /** Waits until all servers have been alive to each other for a while, and show the same. */
  async function converge(): Promise<void> {
    let wrongAt = clock.now()
    const isRight = (viewer: VirtualServer): boolean =>
      viewer.node.stats()['members_alive'] === servers.length &&
      servers.every((server) => shows(viewer, server) === lamps.get(server))
    const isCalm = (): boolean => {
      faults[0]?.()
      if (!servers.every(isRight)) wrongAt = clock.now()
      return clock.now() > wrongAt + (lines.some(({ isFull }) => isFull) ? 30_000 : 8000)
    }
    if ((await cluster.until(isCalm, healMs, 250)) === undefined)
      fail(1, 'the servers have not converged')
    mayLose = () => false
  }

  /**
   * For how long a viewer can show the lamp of a server that has fallen silent. Its last message
   * can still be on its way.
   */
  function staleMs(viewer: VirtualServer, server: VirtualServer): number {
    if (lineOf.get(viewer) === lineOf.get(server)) return stated.nearMs
    if (fullAt > clock.now() - calmMs || hasSlowLine) return stated.slowMs + 7000
    return stated.farMs + 500
  }

  /** The silence has just begun. */
  async function expectDropped(
    pairs: readonly (readonly [viewer: VirtualServer, server: VirtualServer])[],
  ): Promise<void> {
    const due = pairs.map(([viewer, server]) => ({
      viewer,
      server,
      at: clock.now() + staleMs(viewer, server),
    }))
    for (const { viewer, server, at } of due.sort((a, b) => a.at - b.at)) {
      while (shows(viewer, server) !== undefined && clock.now() < at)
        await pass(Math.min(500, at - clock.now() + 0.001))
      if (shows(viewer, server) !== undefined)
        fail(5, `${viewer.name} still shows the lamp of ${server.name}`)
    }
  }

  const offices = await cluster.add(pick([1, 1, 2, 3]))
  const peers = (random() < 0.5 ? offices : offices.slice(0, 1)).map(({ name }) => name)
  const lines: VirtualLine[] = []
  for (let left = pick([1, 2, 3]); left > 0; left -= 1) {
    const names = Array.from(
      { length: pick([1, 1, 2]) },
      (_, index) => `server${servers.length + index + 1}`,
    )
    const rate = { kbitPerSecond: pick([256, 1000, Infinity]), bufferMs: pick([300, 1000, 3000]) }
    const options = { roundTripMs: pick([20, 40, 60, 100, 150, 600]), nat: random() < 0.6, ...rate }
    log('line', lines.length, names, JSON.stringify(options), 'peers', peers)
    const line = hub.line(names, options)
    lines.push(line)
    hasSlowLine ||= options.roundTripMs > 60 || options.kbitPerSecond < 1000
    for (const server of await cluster.add(names.length, { peers })) lineOf.set(server, line)
  }
  for (const server of servers) {
    lamps.set(server, 'INUSE')
    void server.node.set('device_state', server.name, 'INUSE')
    watch(server)
  }
  await converge()

  const isAcross = (line: VirtualLine, a: VirtualServer, b: VirtualServer): boolean =>
    (lineOf.get(a) === line) !== (lineOf.get(b) === line)
  const isConnected = (a: VirtualServer, b: VirtualServer): boolean =>
    a.network.connections.has(b.network.peer)
  const disturbances: Readonly<
    Record<string, (line: VirtualLine, server: VirtualServer) => Promise<void>>
  > = {
    async 'short outages'(line) {
      // Each begins at another moment between two heartbeats.
      for (let left = pick([1, 8]); left > 0; left -= 1) {
        line.isOut = true
        await pass(upTo(stated.outageMs))
        line.isOut = false
        if (left > 1) await converge().then(() => pass(random() * 3000))
      }
    },
    async 'a backup begins or ends'(line) {
      // The round trip over two full lines is longer than the stated limit.
      line.isFull = !lines.some(({ isFull }) => isFull)
    },
    async 'a long outage'(line) {
      mayLose = (viewer, server) => isAcross(line, viewer, server)
      line.isOut = true
      await expectDropped(
        servers.flatMap((a) =>
          servers.filter((b) => isAcross(line, a, b)).map((b) => [a, b] as const),
        ),
      )
      line.isOut = false
    },
    async 'a planned restart'(_, server) {
      away = server
      await server.stop({ returnMs: 5000 })
      await pass(random() * 2500)
      await start(server)
    },
    async 'a power failure or a crash'(_, server) {
      away = server
      // The servers of the head office can be the only way between two others.
      const direct = new Set(
        servers.flatMap((a) =>
          servers.filter((b) => isConnected(a, b)).map((b) => a.name + b.name),
        ),
      )
      mayLose = (viewer, other) =>
        other === server || (offices.includes(server) && !direct.has(viewer.name + other.name))
      server.kill({ power: random() < 0.7 })
      await expectDropped(
        servers.filter((viewer) => viewer !== server).map((viewer) => [viewer, server]),
      )
      await start(server)
    },
    async 'a process stands still'(_, server) {
      away = server
      const ms = upTo(pick([stated.pauseMs, 8000]))
      mayLose = (viewer, other) =>
        ms > stated.pauseMs && other === server && lineOf.get(viewer) === lineOf.get(server)
      hub.pause(server.name)
      await pass(ms)
      hub.resume(server.name)
      await pass(5000)
    },
  }
  for (let step = 0; step < steps; step += 1) {
    const [[name, disturb], line, server] = [
      pick(Object.entries(disturbances)),
      pick(lines),
      pick(servers),
    ]
    log(
      '==',
      name,
      'line',
      lines.indexOf(line),
      server.name,
      'full:',
      lines.findIndex(({ isFull }) => isFull),
    )
    await disturb(line, server)
    await converge()
    away = undefined
    await pass(random() * 3000)
  }
}
