/**
 * Exercises every exported name, method, argument and property that the library had at revision
 * 0348c29 (the API of 0.2). A change that fails here would break existing applications, so make
 * it only in a major release, and only if users gain by it.
 */
import { execFileSync } from 'node:child_process'
import {
  generateKeyPairSync,
  sign as signWith,
  verify as verifyWith,
  type KeyObject,
} from 'node:crypto'
import { join } from 'node:path'
import {
  createNode,
  defineChannel,
  deviceStateReducer,
  deviceStates,
  isFiniteNumber,
  LampfieldError,
  latestReducer,
  maxReducer,
  minReducer,
  Node,
  pinoLog,
  sumReducer,
  TypedEventTarget,
  type AlarmEvent,
  type AnyChannel,
  type Cancel,
  type ChangeEvent,
  type Channel,
  type ChannelOption,
  type ChannelReference,
  type ChannelRole,
  type ChannelView,
  type CheckedMember,
  type CheckReport,
  type Clock,
  type DeviceState,
  type EntityId,
  type Entries,
  type Entry,
  type EntryEvent,
  type EntryView,
  type ErrorCode,
  type Explanation,
  type Identity,
  type Log,
  type MailboxCounts,
  type MemberEvent,
  type MemberStatus,
  type MemberView,
  type Network,
  type NetworkHandlers,
  type NodeEvent,
  type NodeEventMap,
  type NodeOptions,
  type NodeStatus,
  type PinoLike,
  type Reducer,
  type RoundTripOptions,
  type RoundTripReport,
  type SetOptions,
  type StartOptions,
  type StopOptions,
  type Storage,
  type SummaryOf,
  type TimedMember,
  type ValueOf,
  type ValueView,
  type WaitOptions,
  type WatchedChange,
  type WatchOptions,
} from 'lampfield'
import {
  assertReducerLaws,
  entityIdOf,
  seededRandom,
  VirtualClock,
  VirtualCluster,
  type VirtualLan,
  type VirtualServer,
} from 'lampfield/testing'
import { describe, expect, test } from 'vitest'

/** A user-supplied `Network` that connects nodes within one process. */
class OwnNetwork implements Network {
  static readonly all: Map<string, OwnNetwork> = new Map()
  readonly connected: Set<string> = new Set()
  readonly clusterKeys: readonly Uint8Array[] = []
  peer = ''
  handlers: NetworkHandlers | undefined

  constructor(readonly clock: Clock) {}

  async start(identity: Identity, handlers: NetworkHandlers): Promise<void> {
    this.peer = identity.peerId
    this.handlers = handlers
    for (const other of OwnNetwork.all.values()) {
      other.handlers?.onDiscover(this.peer, this.addresses())
      handlers.onDiscover(other.peer, other.addresses())
    }
    OwnNetwork.all.set(this.peer, this)
  }
  async stop(): Promise<void> {
    OwnNetwork.all.delete(this.peer)
    for (const peer of this.connected) this.disconnect(peer)
  }
  addresses(): string[] {
    return [`/memory/${this.peer}`]
  }
  publish(data: Uint8Array): void {
    for (const peer of this.connected) {
      this.clock.after(1, () => OwnNetwork.all.get(peer)?.handlers?.onMessage(data, this.peer))
    }
  }
  async *request(peer: string, data: Uint8Array): AsyncIterable<Uint8Array> {
    yield* OwnNetwork.all.get(peer)!.handlers!.onRequest(this.peer, data)
  }
  async dial(addresses: readonly string[], peer?: string): Promise<string | undefined> {
    const found = [...OwnNetwork.all.values()].find(
      (other) => addresses.includes(other.addresses()[0]!) && other !== this,
    )
    if (found === undefined || (peer !== undefined && found.peer !== peer)) return undefined
    for (const [one, other] of [
      [this, found],
      [found, this],
    ] as const) {
      if (one.connected.has(other.peer)) continue
      one.connected.add(other.peer)
      one.handlers!.onConnect(other.peer)
    }
    return found.peer
  }
  disconnect(peer: string): void {
    const other = OwnNetwork.all.get(peer)
    if (this.connected.delete(peer)) this.handlers?.onDisconnect(peer, '/memory')
    if (other?.connected.delete(this.peer) === true) {
      other.handlers?.onDisconnect(this.peer, '/memory')
    }
  }
  greet(peer: string): void {
    this.clock.after(1, () => {
      if (!this.connected.has(peer)) return
      OwnNetwork.all.get(peer)!.handlers!.onGreeting(this.peer, false)
      this.handlers!.onGreeting(peer, true, 1)
    })
  }
  graft(): void {}
  observedAddresses = (): string[] => []
  redial = (address: string) => this.dial([address])
  isListening = async (address: string) => !(await this.isRefused(address))
  isServing = this.isListening
  isArriving = (): boolean => false
  lookUp = async (address: string) => [address]
  async isRefused(address: string): Promise<boolean> {
    return ![...OwnNetwork.all.values()].some((other) => other.addresses().includes(address))
  }
  stats(): Readonly<Record<string, number>> {
    return { own_connections: this.connected.size }
  }
}

/** A user-supplied `Storage` that is backed by a map. */
class OwnStorage implements Storage {
  constructor(readonly values: Map<string, unknown>) {}
  async read(): Promise<ReadonlyMap<string, unknown>> {
    return this.values
  }
  async write(name: string, value: unknown): Promise<void> {
    if (value === undefined) this.values.delete(name)
    else this.values.set(name, value)
  }
  async close(): Promise<void> {}
}

const keys = new Map<string, Record<'publicKey' | 'privateKey', KeyObject>>()
function ownIdentity(peerId: string): Identity {
  const pair = generateKeyPairSync('ed25519')
  keys.set(peerId, pair)
  return {
    peerId,
    key: new Uint8Array(64),
    sign: (data) => signWith(null, data, pair.privateKey),
    verify: (by, data, signature) => verifyWith(null, data, keys.get(by)!.publicKey, signature),
  }
}

const calls: Channel<number> = defineChannel({
  name: 'calls',
  value: isFiniteNumber,
  reducer: (key: string) => (key.startsWith('longest') ? maxReducer : sumReducer),
  persistent: (key: string) => key === 'kept',
  keyFault: (key: string) => (key === 'bad' ? 'it is bad' : undefined),
  rule: 'sum, or longest',
})

/** Creates two nodes with a user-supplied network, store, keys, clock and log. */
function createPair() {
  OwnNetwork.all.clear()
  const clock = new VirtualClock()
  const lines: string[] = []
  const write = (fields: object, message: string): void =>
    void lines.push(message + JSON.stringify(fields))
  const logger: PinoLike = { error: write, warn: write, info: write, debug: write }
  const log: Log = pinoLog(logger)
  const disk = new Map<string, unknown>()
  const channels: readonly (ChannelOption | ChannelReference)[] = [
    calls,
    'device_state',
    { channel: 'mwi', publish: true, subscribe: true },
  ]
  const optionsOf = (name: string): NodeOptions => ({
    cluster: 'office',
    entityId: name === 'a' ? '02:00:00:00:00:0A' : '02:00:00:00:00:0b',
    name,
    channels,
    latestDevices: ['Custom:night*'],
    listen: ['0.0.0.0:0'],
    peers: [],
    mdns: false,
    clusterKey: name === 'a' ? new Uint8Array(32) : [new Uint8Array(32)],
    heartbeatMs: 500,
    entriesMax: 1000,
    log,
    clock,
    network: () => new OwnNetwork(clock),
    storage: async () => new OwnStorage(name === 'a' ? disk : new Map()),
    identity: () => ownIdentity(`peer-${name}`),
  })
  const letRun = async <Result>(promise: Promise<Result>): Promise<Result> => {
    let isSettled = false
    void promise.finally(() => (isSettled = true)).catch(() => {})
    for (let step = 0; !isSettled && step < 2000; step += 1) await clock.advance(10)
    return promise
  }

  const [a, b] = [createNode(optionsOf('a')), new Node(optionsOf('b'))]
  return { a, b, disk, lines, letRun }
}

const counts: MailboxCounts = { newMessages: 1, oldMessages: 2 }

/** Starts both nodes, and waits until they have exchanged a few values. */
async function startPair(pair = createPair()) {
  const { a, b, letRun } = pair
  const prepare = (): Promise<void> => a.set('device_state', 'PJSIP/alice', 'INUSE')
  const startOptions: StartOptions = { signal: new AbortController().signal, prepare }
  await letRun(a.start(startOptions))
  await letRun(b.start())
  const entity: EntityId = a.entity
  const limit: WaitOptions = { signal: AbortSignal.timeout(60_000) }
  const state: DeviceState = await letRun(
    b.until((node) => node.get('device_state', 'PJSIP/alice'), limit),
  )
  expect(state).toBe('INUSE')

  const setOptions: SetOptions = { kept: false, time: 1 }
  await a.set(calls, 'support', 2, setOptions)
  await a.set(calls, 'kept', 5)
  await b.set(calls, 'support', 3)
  await b.set('mwi', '100@default', counts)
  await letRun(
    a.until((node) => node.get(calls, 'support') === 5 && node.get('mwi', '100@default')),
  )
  return { ...pair, entity, limit }
}

describe('a node with the custom network, store, keys, clock and log of 0.2', () => {
  test('is idle before its start', () => {
    const { a } = createPair()
    const status: NodeStatus = a.status
    expect([status, a.cluster, a.name]).toEqual(['idle', 'office', 'a'])
  })

  test('uses the given keys, network and log', async () => {
    const { a, entity, lines } = await startPair()
    expect([entity, a.peer, a.addresses()]).toEqual([
      '02:00:00:00:00:0a',
      'peer-a',
      ['/memory/peer-a'],
    ])
    expect(lines.join('\n')).toContain('joined the cluster office')
  })

  test('applies the rules of a channel for persistent and invalid keys', async () => {
    const { a, disk } = await startPair()
    expect([...disk.keys()]).toContain('entry/calls/kept')
    await expect(a.set(calls, 'bad', 1)).rejects.toMatchObject({
      code: 'invalid-argument' satisfies ErrorCode,
    })
  })

  test('lists and explains values', async () => {
    const { a, b, entity } = await startPair()
    const values: ValueView<number>[] = a.list(calls, 'supp*')
    expect(values).toEqual([{ key: 'support', value: 5 }])
    const entries: Iterable<EntryView<number>> = a.entries(calls, 'support')
    expect([...entries]).toMatchObject([
      { key: 'support', entity, name: 'a', value: 2, time: 1, status: 'self', counted: true },
      {
        key: 'support',
        entity: b.entity,
        name: 'b',
        value: 3,
        time: expect.any(Number),
        status: 'alive',
        counted: true,
      },
    ])
    const snapshot: ReadonlyMap<string, MailboxCounts> = a.snapshot('mwi')
    expect(snapshot.get('100@default')).toEqual(counts)
    const {
      channel,
      key,
      value,
      entries: reports,
      rule,
    }: Explanation = a.explain('device_state', 'PJSIP/alice')
    expect([channel, key, value, reports.length, rule]).toEqual([
      'device_state',
      'PJSIP/alice',
      'INUSE',
      1,
      expect.any(String),
    ])
  })

  test('watches keys', async () => {
    const { a, b, entity, letRun } = await startPair()
    const watchOptions: WatchOptions<typeof calls> = {
      channel: calls,
      initial: true,
      signal: new AbortController().signal,
    }
    const watch: AsyncIterableIterator<WatchedChange<number>> = b.watch('supp*', watchOptions)
    const first = {
      channel: 'calls',
      key: 'support',
      before: undefined,
      after: 5,
      by: undefined,
      skipped: 0,
    }
    expect(await watch.next()).toMatchObject({ done: false, value: first })
    expect(await a.unset(calls, 'support')).toBe(true)
    expect(await letRun(watch.next())).toMatchObject({
      value: { before: 5, after: 3, by: entity, skipped: 0 },
    })
    await watch.return!()
  })

  test('describes its members, channels and statistics', async () => {
    const { a, b, letRun } = await startPair()
    await a.unset(calls, 'support')
    await letRun(a.settled())

    const [self, other]: MemberView[] = a.members()
    const role: ChannelRole = { channel: 'calls', publish: true, subscribe: true }
    const memberStatus: MemberStatus = other!.status
    expect([self!.status, memberStatus, self!.roundTripMs]).toEqual(['self', 'alive', undefined])
    expect(other).toMatchObject({
      entity: b.entity,
      name: 'b',
      peer: 'peer-b',
      connected: true,
      addresses: ['/memory/peer-b'],
      channels: expect.arrayContaining([role]),
      incarnation: expect.any(Number),
      statusForMs: expect.any(Number),
      heardAgoMs: expect.any(Number),
      complete: true,
      entries: 2,
      alarms: [],
    } satisfies Partial<MemberView>)
    const channelViews: ChannelView[] = a.channels()
    expect(channelViews).toContainEqual(
      expect.objectContaining({ ...role, keys: 2, ownEntries: 1, publishers: 2, subscribers: 2 }),
    )
    const stats = {
      members_alive: 2,
      connections: 1,
      entries: 4,
      own_entries: 2,
      alarms: 0,
      own_connections: 1,
    }
    expect(a.stats()).toMatchObject(stats)
  })

  test('checks the cluster and measures round trips', async () => {
    const { a, b, limit, letRun } = await startPair()
    const report: CheckReport = await letRun(a.settled(limit))
    const checked: CheckedMember = { entity: b.entity, name: 'b', verdict: 'agrees', findings: [] }
    expect(report).toMatchObject({ agreed: true, members: [checked], alarms: [] })
    expect(await letRun(a.check(limit))).toMatchObject({ agreed: true })
    const roundTrips: RoundTripOptions = { changes: 2, ...limit }
    const times: RoundTripReport = await letRun(a.roundTrips(roundTrips))
    const [timed]: readonly TimedMember[] = times.members
    expect([
      times.changes,
      timed!.entity,
      timed!.name,
      timed!.questionMs.length,
      timed!.changeMs.length,
    ]).toEqual([2, b.entity, 'b', 2, 2])
  })

  test('changes its peers and entity ID, and stops', async () => {
    const { a, b, disk, letRun } = await startPair()
    a.usePeers(['10.0.0.7:4001'])
    await a.useEntity(entityIdOf(3))
    expect([a.entity, disk.get('entity')]).toEqual([entityIdOf(3), entityIdOf(3)])
    const stopOptions: StopOptions = { returnMs: 100 }
    await letRun(a.stop(stopOptions))
    await letRun(b[Symbol.asyncDispose]())
    expect(a.status).toBe('stopped')
  })

  test('emits events', async () => {
    const pair = createPair()
    const { b } = pair
    const seen: { [Name in keyof NodeEventMap]: NodeEventMap[Name][] } = {
      change: [],
      entry: [],
      member: [],
      alarm: [],
      condition: [],
    }
    const onChange = ({ type, detail }: NodeEvent<ChangeEvent>): void =>
      void (type === 'change' && seen.change.push(detail))
    b.addEventListener('change', onChange)
    b.addEventListener('entry', ({ detail }) => void seen.entry.push(detail), {
      signal: new AbortController().signal,
    })
    b.addEventListener('member', ({ detail }) => void seen.member.push(detail), { once: true })
    b.addEventListener('alarm', ({ detail }) => void seen.alarm.push(detail))

    const { entity } = await startPair(pair)
    b.removeEventListener('change', onChange)

    const change: ChangeEvent = {
      channel: 'device_state',
      key: 'PJSIP/alice',
      before: undefined,
      after: 'INUSE',
      by: entity,
    }
    const entry: Omit<EntryEvent, 'time'> = {
      channel: 'device_state',
      key: 'PJSIP/alice',
      entity,
      value: 'INUSE',
    }
    const member: MemberEvent = { entity, name: 'a', from: undefined, to: 'alive' }
    expect(seen.change).toContainEqual(expect.objectContaining(change))
    expect(seen.entry).toContainEqual(
      expect.objectContaining({ ...entry, time: expect.any(Number) }),
    )
    expect(seen.member).toEqual([expect.objectContaining(member)])
  })
})

describe('the library interface of 0.2', () => {
  test('keeps the fields and codes of alarms and errors', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    const [a, b]: VirtualServer[] = await cluster.add(2, { entityId: entityIdOf(9) })
    const alarms: AlarmEvent[] = []
    a.node.addEventListener('alarm', ({ detail }) => void alarms.push(detail))
    expect(await cluster.until(() => alarms.length > 0, 10_000)).toBeDefined()
    const conflict = {
      kind: 'entity-conflict',
      entity: entityIdOf(9),
      sentence: expect.any(String),
      phase: 'begun',
    } as const
    expect(alarms).toContainEqual(expect.objectContaining(conflict satisfies AlarmEvent))
    await b.stop()
    expect(
      await cluster.until(() => alarms.some(({ phase }) => phase === 'over'), 30_000),
    ).toBeDefined()

    const idle = createNode()
    const codeOf = (call: () => unknown): ErrorCode | undefined => {
      try {
        call()
      } catch (error) {
        if (error instanceof LampfieldError) return error.code
      }
      return undefined
    }
    const own = new LampfieldError('aborted', 'a reason', { cause: 1 })
    expect([own.name, own.message, own.cause]).toEqual(['LampfieldError', 'a reason', 1])
    expect(codeOf(() => idle.entity)).toBe('not-running' satisfies ErrorCode)
    expect(codeOf(() => createNode({ cluster: '' }))).toBe('invalid-argument' satisfies ErrorCode)
    expect(codeOf(() => a.node.get('presence', 'x'))).toBe('channel-closed' satisfies ErrorCode)
    await expect(a.node.set('mwi', '1@a', 1 as never)).rejects.toMatchObject({
      code: 'invalid-argument',
    })
    // These assignments check at compile time that the error codes and alarm kinds still exist.
    const others: readonly ErrorCode[] = [
      'data-directory-in-use',
      'data-directory-unusable',
      'store-damaged',
      'not-kept',
      'address-unusable',
      'file-invalid',
      'limit-reached',
      'peer-unreachable',
    ]
    const kinds: readonly AlarmEvent['kind'][] = [
      'entity-conflict',
      'entry-limit',
      'not-kept',
      'channel-differs',
    ]
    expect(others.length + kinds.length).toBe(12)
  })

  test('keeps the names and results of reducers and device states', () => {
    const entriesOf = <Value>(...values: [Value, ...Value[]]): Entries<Value> =>
      values.map((value, index): Entry<Value> => ({
        entity: entityIdOf(index + 1),
        value,
        time: index,
      })) as unknown as Entries<Value>
    const spread: Reducer<number, { readonly low: number; readonly high: number }> = {
      name: 'spread',
      reduce: (entries) => ({ low: minReducer.reduce(entries), high: maxReducer.reduce(entries) }),
      explain: (entries) => `${entries.length} servers`,
    }
    const ranges = defineChannel({ name: 'ranges', value: isFiniteNumber, reducer: spread })
    const any: AnyChannel = ranges
    const value: ValueOf<typeof ranges> = 4
    const summary: SummaryOf<typeof ranges> = spread.reduce(entriesOf<number>(value, 1))
    expect([any.name, summary, spread.explain!(entriesOf(1))]).toEqual([
      'ranges',
      { low: 1, high: 4 },
      '1 servers',
    ])
    expect(sumReducer.reduce(entriesOf(1, 2))).toBe(3)
    expect(latestReducer<string>().reduce(entriesOf('old', 'new'))).toBe('new')
    expect(deviceStateReducer.reduce(entriesOf<DeviceState>('RINGING', 'INUSE'))).toBe('RINGINUSE')
    expect(deviceStateReducer.explain!(entriesOf<DeviceState>('BUSY', 'INUSE'))).toContain('BUSY')
    const names = [deviceStateReducer, latestReducer(), sumReducer, maxReducer, minReducer].map(
      ({ name }) => name,
    )
    expect(names).toEqual(['asterisk', 'latest', 'sum', 'max', 'min'])
    const states = [
      'UNKNOWN',
      'NOT_INUSE',
      'INUSE',
      'BUSY',
      'INVALID',
      'UNAVAILABLE',
      'RINGING',
      'RINGINUSE',
      'ONHOLD',
    ]
    expect(deviceStates.slice(0, 9)).toEqual(states)
    assertReducerLaws(spread, (random) => random(), { seed: 1, runs: 10 })
    class Bell extends TypedEventTarget<{ ring: number }> {
      ring(): void {
        this.emit('ring', 3)
      }
    }
    const bell = new Bell()
    let rings = 0
    bell.addEventListener('ring', ({ detail }) => void (rings += detail))
    bell.ring()
    expect(rings).toBe(3)
  })

  test('keeps the API of the virtual cluster', async () => {
    expect(seededRandom(1)()).toBe(seededRandom(1)())
    const cluster = new VirtualCluster({ seed: 7 })
    const { hub, clock }: { readonly hub: VirtualLan; readonly clock: VirtualClock } = cluster
    const cancel: Cancel = clock.after(1, () => expect.unreachable())
    cancel()
    await clock.advance(5, () => {})
    const [a, b] = await cluster.add(2)
    expect(await cluster.settle()).toBeDefined()
    await cluster.letRun(a.node.set('device_state', 'Custom:a', 'INUSE'))
    const shows = (state: DeviceState | undefined) => (): boolean =>
      b.node.get('device_state', 'Custom:a') === state
    expect(await cluster.until(shows('INUSE'), 1000, 5)).toBeDefined()
    for (const cut of [
      () => hub.cut('server1', 'server2'),
      () => hub.partition(['server1'], ['server2']),
    ]) {
      cut()
      expect(hub.isCut('server1', 'server2')).toBe(true)
      expect(await cluster.until(shows(undefined), 30_000)).toBeDefined()
      hub.heal()
      expect(await cluster.until(shows('INUSE'), 30_000)).toBeDefined()
    }
    hub.loss = 0.1
    expect([hub.loss, hub.changedAt > 0]).toEqual([0.1, true])
    hub.pause('server1')
    await cluster.pass(100)
    hub.resume('server1')
    a.kill({ power: true })
    expect(await cluster.until(shows(undefined), 30_000)).toBeDefined()
    a.clockOffsetMs = -1000
    a.workMs = 0
    expect([
      a.name,
      a.options.entityId,
      a.disk.has('entry/device_state/Custom:a'),
      a.cluster,
    ]).toEqual(['server1', entityIdOf(1), true, cluster])
    await a.start({}, (node) => expect(node.status).toBe('idle'))
    expect(await cluster.until(shows('INUSE'), 30_000)).toBeDefined()
    expect([cluster.servers.length, cluster.random() < 1]).toEqual([2, true])
    await a.stop({ returnMs: 0 })
  })

  test('still type-checks', () => {
    const root = join(import.meta.dirname, '../..')
    execFileSync(
      process.execPath,
      [join(root, 'node_modules/@typescript/native/bin/tsc'), '-p', import.meta.dirname],
      { stdio: 'pipe' },
    )
  })
})
