/**
 * Random histories of lasting values: deletions, lifetimes and signals, with partitions, absences
 * of days, clocks that jump, and disks that are lost or restored. `npm run simulate -- --lasting`
 * runs them.
 */
import { AssertionError } from 'node:assert'
import { defineChannel, type Node } from 'lampfield'
import { VirtualCluster, type VirtualServer } from 'lampfield/testing'

/** It is not on disk, so a restart loses what a node knows of it. */
const notes = defineChannel({
  name: 'notes',
  value: (value): value is string => typeof value === 'string',
  lasting: true,
})
const ids = ['shared_db a/1', 'shared_db a/2', 'shared_db a/3', 'notes n/1', 'notes n/2']
const dayMs = 86_400_000
/**
 * Within this time connected servers know the same: a dial, a regular sync, and its way through a
 * relay.
 */
const settleMs = 12_000

interface Write {
  readonly id: string
  /** Undefined for a deletion. Each value is written once. */
  readonly value: string | undefined
  readonly time: number
  readonly at: number
  readonly node: Node
  /** What its server showed before. */
  readonly victim: Write | undefined
  readonly ttlMs?: number | undefined
  readonly binding?: AbortController | undefined
}

interface Host {
  readonly server: VirtualServer
  isRunning: boolean
  /** The writes that it has heard of for certain. */
  knows: Set<Write>
  backup?: { readonly disk: Map<string, unknown>; readonly knows: readonly Write[] }
}

/** Throws if invariant 1, 12 or 13 does not hold. */
export async function simulateLasting(
  seed: number,
  { steps = 40, isVerbose = false } = {},
): Promise<void> {
  const cluster = new VirtualCluster({ seed })
  const { clock, hub, random } = cluster
  const pick = <T>(from: readonly T[]): T => from[Math.floor(random() * from.length)]!
  const log = (...what: readonly unknown[]): void =>
    void (isVerbose && process.stdout.write(`${clock.now().toFixed(1)} ${what.join(' ')}\n`))
  const faults: AssertionError[] = []
  const fail = (invariant: number, problem: string): void =>
    void faults.push(
      new AssertionError({
        message: `invariant ${invariant}: at ${clock.now().toFixed(1)} ms ${problem}`,
      }),
    )

  // With a small limit, deletions are forgotten all the time.
  const deletionsMax = pick([0, 2, 10_000])
  const hasRelay = random() < 0.3
  const names = Array.from({ length: pick([2, 3, 3, 4]) }, (_, index) => `server${index + 1}`)
  for (const a of hasRelay ? names : []) for (const b of names) hub.firewall(a, b)
  const servers = await cluster.add(names.length, { channels: ['shared_db', notes], deletionsMax })
  const hosts = servers.map((server): Host => ({ server, isRunning: true, knows: new Set() }))
  const [relay] = await cluster.add(Number(hasRelay), { channels: ['device_state'], deletionsMax })
  log(names.length, 'servers', hasRelay ? 'behind a relay' : '', 'remember', deletionsMax)

  const writes: Write[] = []
  const writeOf = (value: unknown): Write | undefined =>
    value === undefined ? undefined : writes.find((each) => each.value === value)
  const get = ({ server }: Host, id: string): unknown =>
    server.node.get(...(id.split(' ') as [string, string]))
  const running = (): Host[] => hosts.filter(({ isRunning }) => isRunning)
  const ends = ({ value, ttlMs, binding }: Write): boolean =>
    value === undefined || ttlMs !== undefined || binding !== undefined
  /** A server that starts has only its wall clock to tell how long it was off. */
  let estimatedAt = -Infinity
  let hasWrongClock = false

  function watch({ server: { node, name } }: Host, from: Node = node): void {
    const left = new Set<unknown>()
    from.addEventListener('change', ({ detail: { channel, key, before, after } }) => {
      log(name, 'shows', channel, key, after)
      const [was, is] = [writeOf(before), writeOf(after)]
      if (left.has(after) && is?.ttlMs === undefined)
        fail(12, `${name} shows ${String(after)} again`)
      if (was === undefined) return
      left.add(before)
      // A write of this very step is not in the list yet.
      queueMicrotask(() => {
        const isEnded = writes.some(
          (each) => each.id === was.id && each.time >= was.time && ends(each),
        )
        if (after === undefined && !isEnded)
          fail(13, `${name} lost ${was.value}, which no server has deleted`)
      })
    })
  }

  function write(host: Host, isDeletion: boolean): void {
    const [id, { node, name }] = [pick(ids), host.server]
    const [channel, key] = id.split(' ') as [string, string]
    const [victim, value] = [writeOf(get(host, id)), isDeletion ? undefined : `v${writes.length}`]
    if (isDeletion && victim === undefined) return
    const [ttlMs, binding] = isDeletion
      ? []
      : [
          pick([undefined, undefined, 5000, 30_000]),
          random() < 0.15 ? new AbortController() : undefined,
        ]
    const timeOf = (): number =>
      node
        .explain(channel, key)
        .entries.find((entry) => entry.name === name && entry.value === value)!.time
    void (isDeletion
      ? node.unset(channel, key)
      : node.set(channel, key, value, { ttlMs, signal: binding?.signal }))
    // Only the disk tells the time of a deletion. Otherwise it is later than its victim, and may be
    // later than all.
    const [, deletedAt = Infinity] = isDeletion
      ? ((host.server.disk.get(`entry/${channel}/${key}`) ?? []) as [null?, number?])
      : []
    writes.push({
      id,
      value,
      time: isDeletion ? deletedAt : timeOf(),
      at: clock.now(),
      node,
      victim,
      ttlMs,
      binding,
    })
    const later = [...host.knows].find(
      ({ id: other, time }) => other === id && time >= writes.at(-1)!.time && time < Infinity,
    )
    if (later !== undefined)
      fail(13, `${name} writes ${id} with an earlier time than a write that it has heard of`)
    host.knows.add(writes.at(-1)!)
    log(name, 'writes', id, value, 'at', writes.at(-1)!.time, ttlMs, binding && 'with a signal')
  }

  async function start(host: Host): Promise<void> {
    if (hasWrongClock) estimatedAt = clock.now()
    await host.server.start({}, (node) => watch(host, node))
    host.isRunning = true
  }

  async function end(host: Host): Promise<void> {
    const { server } = host
    host.isRunning = false
    if (random() < 0.5) await server.stop()
    else server.kill({ power: random() < 0.5 })
    await cluster.pass(0)
    host.knows = new Set([...host.knows].filter(({ id }) => id.startsWith('shared_db')))
    const disk = pick(['is kept', 'is kept', 'is copied', 'is copied', 'is restored', 'is lost'])
    log(server.name, 'ends, and its disk', disk)
    if (disk === 'is copied') host.backup = { disk: new Map(server.disk), knows: [...host.knows] }
    if (disk !== 'is restored' && disk !== 'is lost') return
    const { disk: files = [], knows = [] } = (disk === 'is restored' && host.backup) || {}
    server.disk.clear()
    for (const [name, value] of files) server.disk.set(name, value)
    host.knows = new Set(knows)
  }

  /** All servers that run hear of each other's writes. */
  async function settle(ms: number): Promise<void> {
    hub.heal()
    await cluster.pass(ms)
    const known = running().flatMap(({ knows }) => [...knows])
    for (const host of running()) host.knows = new Set(known)
    for (const id of running().length > 0 ? ids : []) check(id, known)
  }

  function check(id: string, all: readonly Write[]): void {
    const known = all.filter((each) => each.id === id)
    const newest = known
      .filter(({ time }) => time < Infinity)
      .toSorted((a, b) => b.time - a.time)[0]
    const rivals = writes.filter(
      (each) => each.id === id && each !== newest && each.time >= (newest?.time ?? -Infinity),
    )
    const isEstimated = ({ id: other, ttlMs = 0 }: Write): boolean =>
      other === id && ttlMs > 0 && clock.now() < estimatedAt + ttlMs
    if (
      new Set(running().map((host) => get(host, id))).size > 1 &&
      !writes.some((each) => isEstimated(each) || isEnding(each))
    )
      fail(
        1,
        `the servers show ${running()
          .map((host) => String(get(host, id)))
          .join()} for ${id}`,
      )
    for (const host of running()) {
      const [shown, { name }] = [writeOf(get(host, id)), host.server]
      if (shown !== undefined && known.some(({ victim }) => victim === shown))
        fail(12, `${name} shows ${shown.value}, which was replaced or deleted`)
      if (newest === undefined || shown === newest || rivals.includes(shown!)) continue
      const isWriterRunning = running().some(({ server }) => server.node === newest.node)
      const isLive =
        newest.ttlMs !== undefined &&
        isWriterRunning &&
        clock.now() < newest.at + newest.ttlMs &&
        newest.binding === undefined
      if (!rivals.some(ends) && (!ends(newest) || isLive))
        fail(13, `${name} shows ${shown?.value} in place of ${newest.value}`)
      // Only a deletion that is forgotten lets an older write through, which its server never saw.
      if (shown !== undefined && deletionsMax > 2)
        fail(12, `${name} shows ${shown.value}, which is older than the end of ${id}`)
    }
  }

  /** Its end reaches the servers at about this moment. */
  const isEnding = ({ at, ttlMs = Infinity }: Write): boolean =>
    Math.abs(clock.now() - at - ttlMs) < 500

  function checkExpiry(): void {
    for (const host of running()) {
      for (const id of ids) {
        const { value, at = 0, ttlMs = Infinity } = writeOf(get(host, id)) ?? {}
        if (clock.now() > Math.max(at, estimatedAt) + ttlMs + 1000)
          fail(12, `${host.server.name} shows ${value}, which has expired`)
      }
    }
  }

  const actions: readonly (readonly [weight: number, (host: Host) => unknown])[] = [
    [8, (host) => host.isRunning && write(host, false)],
    [4, (host) => host.isRunning && write(host, true)],
    [5, (host) => (host.isRunning ? end(host) : start(host))],
    [
      1,
      () =>
        pick(
          writes.filter(
            ({ binding, node }) => binding && running().some(({ server }) => server.node === node),
          ),
        )?.binding!.abort(),
    ],
    [2, ({ server }) => hub.partition([server.name, pick(names)])],
    [1, () => settle(settleMs)],
    [
      1,
      ({ server }) => {
        hasWrongClock = true
        server.clockOffsetMs += pick([-2 * dayMs, -300_000, 300_000, 2 * dayMs])
        log(server.name, 'has a clock that is wrong by', server.clockOffsetMs)
      },
    ],
    [
      0.5,
      async () => {
        // The servers that run spend the weekend suspended, which takes no time to simulate.
        await cluster.pass(100)
        const suspended = [...running().map(({ server }) => server), ...(relay ? [relay] : [])]
        for (const { name } of suspended) hub.pause(name)
        await cluster.pass(3 * dayMs)
        log('three days have passed')
        for (const { name } of suspended) hub.resume(name)
      },
    ],
  ]
  const lots = actions.flatMap(([weight, action]) =>
    Array.from({ length: 2 * weight }, () => action),
  )

  for (const host of hosts) watch(host)
  await cluster.pass(1000)
  for (let step = 0; step < steps && faults.length === 0; step += 1) {
    await pick(lots)(pick(hosts))
    await cluster.pass(pick([1, 50, 1500 * random(), 3000 * random()]))
    checkExpiry()
  }
  for (const host of hosts) if (!host.isRunning) await start(host)
  for (const { binding, node } of writes)
    if (hosts.some(({ server }) => server.node === node)) binding?.abort()
  await settle(32_000)
  for (const host of hosts) {
    const shown = ids.flatMap((id) => writeOf(get(host, id)) ?? []).find(ends)
    if (shown !== undefined) fail(12, `${host.server.name} shows ${shown.value}, which has ended`)
  }
  const { members } = await cluster.letRun(hosts[0]!.server.node.check())
  for (const { name, verdict, findings } of members)
    if (verdict === 'differs') fail(1, `${name} differs: ${findings.join()}`)
  if (faults.length > 0) throw faults[0]
}
