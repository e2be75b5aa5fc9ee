/**
 * Random histories that also draw the topology: sites, NAT, firewalls, standby pairs and earlier
 * releases, with faults that overlap. Every tenth one runs without forwarding.
 * `npm run simulate -- --topologies` runs them.
 */
import { AssertionError } from 'node:assert'
import { entityIdOf, VirtualCluster, type VirtualLine } from 'lampfield/testing'
import { VirtualServer } from '../../src/testing/virtual-cluster.ts'
import { libraryOf, type Release } from './releases.ts'

/**
 * From the last fault until all is right: the longest timeout, the longest pause between two dials,
 * and a handshake that fails.
 */
const healMs = 150_000
/** For so long all must then stay right. */
const calmMs = 12_000
/**
 * No server is further than this from the first one, so the graph has at most the stated diameter.
 */
const depthMax = 3

interface Host {
  readonly server: VirtualServer
  readonly name: string
  readonly site: number
  readonly line: VirtualLine | undefined
  /** It can always connect with its parent, so the graph is connected. */
  readonly parent: Host | undefined
  readonly depth: number
  release?: Release
  partner?: Host
  isStandby: boolean
  /** The lamp with the name of its entity. */
  lamp: 'INUSE' | 'RINGING'
  state: 'running' | 'down' | 'paused'
}

/** Throws if invariant 1, 5, 8, 10, 14 or 15 does not hold. */
export async function simulateTopology(seed: number, { isVerbose = false } = {}): Promise<void> {
  const cluster = new VirtualCluster({ seed })
  const { clock, hub, random } = cluster
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)]!
  const log = (...what: readonly unknown[]): void =>
    void (isVerbose && process.stdout.write(`${clock.now().toFixed(1)} ${what.join(' ')}\n`))
  const fail = (invariant: number, problem: string): never => {
    throw new AssertionError({
      message: `invariant ${invariant}: at ${clock.now().toFixed(1)} ms ${problem}`,
    })
  }
  hub.isForwarding = seed % 10 !== 0
  const hosts = drawHosts(cluster, log)
  const isLeaf = (host: Host): boolean => hosts.every(({ parent }) => parent !== host)
  // Earlier releases do not relay reliably, and need forwarding.
  for (const host of hub.isForwarding && random() < 0.2
    ? hosts.filter((each) => isLeaf(each) && each.partner === undefined)
    : []) {
    if (random() > 0.3) continue
    // Releases before 0.4 do not know pairs.
    host.release = hosts.some(({ partner }) => partner !== undefined)
      ? pick(['0.4', '0.5'] as const)
      : pick(['0.2', '0.3', '0.4', '0.5'] as const)
    host.server.release = await libraryOf(host.release)
    log(host.name, 'has release', host.release)
  }
  // With a small mesh, small clusters have the gaps in it that large ones have with the real size.
  if (hosts.every(({ release }) => release === undefined)) hub.meshSize = pick([1, 2, 6])
  const keyOf = ({ server }: Host): string => server.options.entityId!
  const running = (): Host[] => hosts.filter(({ state }) => state !== 'down')
  const today = (): Host[] => running().filter(({ release }) => release === undefined)
  /** Its delay is for good. Releases before 0.4 do not connect over such a link. */
  const slowLine =
    random() < 0.3 && hosts.every(({ release }) => release === undefined)
      ? (hosts.find(({ line }) => line?.roundTripMs === 3) ?? pick(hosts)).line
      : undefined
  let lost: string | undefined

  async function start(host: Host): Promise<void> {
    const { server, name } = host
    const prepare = async (): Promise<void> => {
      if (host.isStandby) server.node.standBy(true)
      await server.node.set('device_state', keyOf(host), host.lamp)
    }
    await server.start({ prepare }, (node) => {
      node.addEventListener('member', ({ detail }) => log(name, 'sees', detail.name, detail.to))
      node.addEventListener('change', ({ detail }) => {
        if (detail.after === undefined && host.release === undefined)
          lost ??= `${name} lost the lamp of ${detail.key}`
      })
    })
    host.state = 'running'
  }

  function change(host: Host): void {
    host.lamp = host.lamp === 'INUSE' ? 'RINGING' : 'INUSE'
    if (host.state === 'down') return
    hub.host(host.name).run(() => void host.server.node.set('device_state', keyOf(host), host.lamp))
  }

  function pause(host: Host): () => void {
    host.state = 'paused'
    hub.pause(host.name)
    return () => {
      host.state = 'running'
      hub.resume(host.name)
    }
  }

  /** Its event loop is blocked for 0.8 s of every 2. */
  function stallRegularly({ name }: Host): () => void {
    let cancel = clock.after(0, function stall() {
      hub.pause(name)
      cancel = clock.after(800, () => {
        cancel = clock.after(1200, stall)
        hub.resume(name)
      })
    })
    return () => {
      cancel()
      hub.resume(name)
    }
  }

  /** Each fault returns what ends it. */
  type End = () => unknown
  const ofNetwork: Readonly<Record<string, (host: Host, other: Host) => End | undefined>> = {
    outage: ({ line }) => line && ((line.isOut = true), () => (line.isOut = false)),
    delay: ({ line }) =>
      line &&
      ((line.delayMs = pick([300, 1000, 2000])),
      () => (line.delayMs = line === slowLine ? line.delayMs : 0)),
    cut: ({ name, parent }, other) => (
      hub.cut(name, (random() < 0.5 ? (parent ?? other) : other).name),
      () => hub.heal()
    ),
    'one-way cut': ({ name, parent }, other) => (
      hub.cut(name, (parent ?? other).name, { oneWay: true }),
      () => hub.heal()
    ),
    partition: () => (
      hub.partition(hosts.flatMap(({ name }) => (random() < 0.5 ? name : []))),
      () => hub.heal()
    ),
  }
  const ofServer: Readonly<Record<string, (host: Host) => Promise<End | undefined>>> = {
    pause: async (host) => pause(host),
    'regular stalls': async (host) => stallRegularly(host),
    async crash(host) {
      host.state = 'down'
      host.server.kill({ power: random() < 0.6 })
      if (random() < 0.2 && host.partner === undefined) host.server.disk.clear()
      return () => start(host)
    },
    async 'planned restart'(host) {
      host.state = 'down'
      await host.server.stop({ returnMs: pick([0, 5000, 60_000]) })
      return () => start(host)
    },
    async takeover(host) {
      const pair = host.partner?.state === 'running' ? [host, host.partner] : []
      for (const each of pair) {
        each.isStandby = !each.isStandby
        each.server.node.standBy(each.isStandby)
      }
      return () => {}
    },
  }

  // The link of a site can come up last.
  for (const { line } of hosts) if (line !== undefined) line.isOut = random() < 0.3
  for (const host of hosts.toSorted(() => random() - 0.5)) {
    await start(host)
    await cluster.pass(pick([0, 0, 300]) * random())
  }
  await cluster.pass(pick([1000, 8000]))
  for (const { line } of hosts) if (line !== undefined) line.isOut = false
  await cluster.pass(pick([0, 5000, 15_000]))
  if (slowLine !== undefined) {
    log('== a link becomes slow during an outage')
    ;[slowLine.isOut, slowLine.delayMs] = [true, pick([0, 2000, 2000])]
    await cluster.pass(5000)
    slowLine.isOut = false
  }

  const open: {
    readonly at: number
    readonly name: string
    readonly host?: Host
    readonly end: End
  }[] = []
  for (let left = pick([1, 3, 6, 10]); left > 0 || open.length > 0;) {
    const endsFirst = open.toSorted((a, b) => a.at - b.at)[0]
    const nextAt = left > 0 ? clock.now() + 6000 * random() ** 2 : Infinity
    await cluster.pass(Math.max(0, Math.min(nextAt, endsFirst?.at ?? Infinity) - clock.now()))
    change(pick(hosts))
    if (endsFirst !== undefined && endsFirst.at <= nextAt) {
      log('== end of', endsFirst.name)
      await open.splice(open.indexOf(endsFirst), 1)[0]!.end()
      continue
    }
    const [host, other, kind] = [
      pick(hosts),
      pick(hosts),
      pick([...Object.keys(ofNetwork), ...Object.keys(ofServer)]),
    ]
    const isOfServer = kind in ofServer
    if (isOfServer && open.some((fault) => fault.host === host)) continue
    const end = isOfServer ? await ofServer[kind]!(host) : ofNetwork[kind]!(host, other)
    if (end === undefined) continue
    left -= 1
    log('==', kind, host.name, other.name)
    const at = clock.now() + pick([2000, 8000, 25_000]) * random()
    open.push({ at, name: `${kind} ${host.name}`, end, ...(isOfServer && { host }) })
  }

  /** A standby counts when its partner is down. */
  const working = (): Host[] =>
    running().filter(({ isStandby, partner }) => !isStandby || partner!.state === 'down')
  const shownBy = ({ server }: Host): string =>
    server.node.list('device_state').map(Object.values).join(' ')
  const servers = new Set(hosts.map(keyOf)).size

  /** The first invariant that does not hold now, and why. */
  function fault(): readonly [number, string] | undefined {
    const lamps = working()
      .map((host) => `${keyOf(host)},${host.lamp}`)
      .sort()
      .join(' ')
    for (const host of running())
      if (shownBy(host) !== lamps)
        return [1, `${host.name} shows ${shownBy(host)} in place of ${lamps}`]
    const names = running()
      .map(({ name }) => name)
      .sort()
      .join()
    const leaders = new Set<string | undefined>()
    for (const { name, server } of today()) {
      const live = server.node
        .members()
        .filter(({ status }) => status !== 'dead' && status !== 'left')
      const listed = live
        .map((member) => member.name)
        .sort()
        .join()
      if (listed !== names) return [14, `${name} lists ${listed} in place of ${names}`]
      if (!server.node.hasJoined()) return [14, `${name} has not joined`]
      leaders.add(
        server.node.leader('device_state', {
          servers: running().length === hosts.length ? servers : 1,
        })?.name,
      )
    }
    return leaders.size > 1 || leaders.has(undefined)
      ? [14, `the leaders are ${[...leaders].map(String).join()}`]
      : undefined
  }

  /** Waits until all has been right for some time, in which no lamp has gone out. */
  async function converge(limitMs: number): Promise<void> {
    const [endMs, stepMs] = [clock.now() + limitMs, 1000]
    for (
      let rightSince = clock.now();
      clock.now() < rightSince + calmMs;
      await cluster.pass(stepMs)
    ) {
      const found = fault() ?? (lost === undefined ? undefined : ([10, lost] as const))
      lost = undefined
      if (found === undefined) continue
      if (clock.now() >= endMs) fail(...found)
      rightSince = clock.now() + stepMs
    }
  }

  /** Whether the check agrees on all nodes. */
  async function isAgreed(): Promise<boolean> {
    const reports: boolean[] = []
    for (const { server } of today())
      void server.node.check().then(({ agreed }) => reports.push(agreed))
    await cluster.until(() => reports.length === today().length, 60_000, 50)
    return reports.length === today().length && reports.every(Boolean)
  }

  log('== quiet')
  await cluster.pass(3000 * random())
  // Servers that have never met cannot miss each other.
  const hasMet = ({ server, parent }: Host): boolean =>
    parent === undefined ||
    JSON.stringify(server.disk.get('servers') ?? []).includes(`"${parent.name}"`)
  const states = (): string[] =>
    today().map((host) =>
      host.server.node.hasJoined() ? shownBy(host) : `${host.name} has not joined`,
    )
  const before = states()
  // The checks take their time, and say nothing of a change that arrives meanwhile.
  if (
    hosts.every(hasMet) &&
    new Set(before).size > 1 &&
    (await isAgreed()) &&
    states().join() === before.join()
  )
    fail(15, 'all checks agree, and the servers differ')
  await converge(healMs)
  if (hosts.length <= 12 && !(await isAgreed()))
    fail(15, 'all servers show the same, and a check does not agree')

  // Gossip carries a change to all at once.
  const writer = pick(working())
  change(writer)
  const hasArrived = (): boolean =>
    today().every(({ server }) => server.node.get('device_state', keyOf(writer)) === writer.lamp)
  if (
    (await cluster.until(
      hasArrived,
      hub.isForwarding ? 800 + 2 * (slowLine?.delayMs ?? 0) : 60_000,
      50,
    )) === undefined
  )
    fail(8, `a change of ${writer.name} is late`)

  // A pair gives no two sides of a partition a majority, also when its standby takes over.
  const standby = today().find(({ isStandby }) => isStandby)
  if (standby !== undefined && today().length === hosts.length && hosts.length <= 8) {
    const side = hosts.filter(
      (host) => host === standby || (host !== standby.partner && random() < 0.5),
    )
    log(
      '== partition',
      side.map(({ name }) => name),
    )
    hub.partition(side.map(({ name }) => name))
    standby.server.node.standBy(false)
    await cluster.pass(45_000)
    const leaders = hosts.filter(
      ({ server }) => server.node.leader('device_state', { servers })?.status === 'self',
    )
    if (servers > 1 && leaders.length > 1)
      fail(14, `${leaders.map(({ name }) => name).join(' and ')} lead`)
    standby.server.node.standBy(true)
    hub.heal()
    await converge(healMs)
  }

  // All drop a server that loses power, although one of them stalls again and again, and another
  // one restarts.
  const [victim, observer] = [pick(hosts.filter(isLeaf)), pick(hosts)]
  const bystander = today().find(
    (host) => isLeaf(host) && ![victim, observer].includes(host) && host.partner === undefined,
  )
  log(
    '== power failure',
    victim.name,
    'while',
    observer.name,
    'stalls, and',
    bystander?.name,
    'restarts',
  )
  if (bystander !== undefined) {
    bystander.state = 'down'
    await bystander.server.stop({ returnMs: 60_000 })
    await cluster.pass(5000)
  }
  const endStalls = observer === victim ? undefined : stallRegularly(observer)
  victim.state = 'down'
  victim.server.kill({ power: true })
  const counts = ({ server }: Host): boolean =>
    server.node
      .members()
      .some(({ name, status }) => name === victim.name && status !== 'dead' && status !== 'left')
  if (
    (await cluster.until(
      () => !today().some(counts),
      slowLine?.delayMs ? 120_000 : 45_000,
      1000,
    )) === undefined
  )
    fail(5, `${today().find(counts)!.name} has not dropped ${victim.name}`)
  endStalls?.()
  if (bystander !== undefined) await start(bystander)
  await converge(healMs)

  // A server that has joined has all lamps, also those of servers that it cannot reach and that
  // have just been busy.
  if (bystander === undefined || today().length < running().length) return
  bystander.state = 'down'
  await bystander.server.stop({ returnMs: 0 })
  await cluster.pass(5000)
  for (let round = 0; round < 2; round += 1, await cluster.pass(20)) working().forEach(change)
  await start(bystander)
  const { node } = bystander.server
  await cluster.until(() => node.hasJoined(), healMs, 10)
  const lacking = working().find((host) => node.get('device_state', keyOf(host)) === undefined)
  if (lacking !== undefined && node.members().length > 1)
    fail(14, `${bystander.name} has joined without the lamp of ${lacking.name}`)
}

/** A connected graph of 2 to 40 servers, which have not started. */
function drawHosts(cluster: VirtualCluster, log: (...what: readonly unknown[]) => void): Host[] {
  const { hub, random } = cluster
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)]!
  const count = 2 + Math.floor(39 * random() ** 4)
  const starts = [
    0,
    ...new Set(
      Array.from({ length: pick([0, 1, 1, 2, 3]) }, () => 1 + Math.floor(random() * (count - 1))),
    ),
  ].sort((a, b) => a - b)
  const hosts: Host[] = []
  for (const [site, first] of starts.entries()) {
    const names = Array.from(
      { length: (starts[site + 1] ?? count) - first },
      (_, index) => `server${first + index + 1}`,
    )
    const line =
      site === 0
        ? undefined
        : hub.line(names, { roundTripMs: pick([3, 20, 40, 100]), nat: random() < 0.5 })
    const uplink =
      site === 0
        ? undefined
        : pick(hosts.filter((host) => host.line?.nat !== true && host.depth < depthMax - 1))
    const hasManyPeers = random() < 0.5
    for (const name of names) {
      const local = hosts.filter((host) => host.site === site)
      const parent =
        local.length === 0 ? uplink : pick(local.filter(({ depth }) => depth < depthMax))
      const partner = random() < 0.1 ? local.find((host) => host.partner === undefined) : undefined
      const peers =
        uplink !== undefined && (local.length === 0 || hasManyPeers) ? [`${uplink.name}:4001`] : []
      const server = new VirtualServer(cluster, name, {
        entityId: partner?.server.options.entityId ?? entityIdOf(hosts.length + 1),
        peers,
      })
      const depth = (parent?.depth ?? -1) + 1
      const host: Host = {
        server,
        name,
        site,
        line,
        parent,
        depth,
        isStandby: partner !== undefined,
        lamp: 'INUSE',
        state: 'down',
      }
      if (partner !== undefined) [host.partner, partner.partner] = [partner, host]
      log(
        name,
        'site',
        site,
        line?.roundTripMs,
        line?.nat ? 'NAT' : '',
        'parent',
        parent?.name,
        'peers',
        peers,
        'partner',
        partner?.name,
      )
      hosts.push(host)
      cluster.servers.push(server)
    }
  }
  // The share of pairs with a firewall between them: within a site, and across sites.
  const shares = [pick([0, 0, 0, 0.3, 0.8, 1]), pick([0, 0, 0.5, 1, 1])]
  log('firewalls', shares)
  for (const [index, a] of hosts.entries()) {
    for (const b of hosts.slice(0, index)) {
      if (a.parent === b || random() >= shares[Number(a.site !== b.site)]!) continue
      hub.firewall(a.name, b.name)
      if (shares.includes(1) || random() < 0.8) hub.firewall(b.name, a.name)
    }
  }
  return hosts
}
