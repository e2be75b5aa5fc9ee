import { hash } from 'node:crypto'
import { defineChannel, isFiniteNumber } from 'lampfield'
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { onAbort } from '../../../../src/engine/basics/abort.ts'
import { sleep } from '../../../../src/engine/basics/clock.ts'
import { sizeAtLevel } from '../../../support/level.ts'
import { FaithfulCluster } from '../../../support/virtual-cluster.ts'

const jobs = defineChannel({ name: 'jobs', value: isFiniteNumber, lasting: true })

/** Starts servers one after the other, so that `server1` is the oldest. */
async function startServers<Count extends number>(count: Count, seed = 1) {
  const cluster = new FaithfulCluster({ seed })
  const servers = await cluster.add(count, { channels: [jobs] })
  for (const server of cluster.servers) {
    await server.stop()
    await cluster.pass(10)
    await server.start()
  }
  await cluster.pass(10_000)
  return { cluster, servers }
}

const untilAborted = (signal: AbortSignal): Promise<void> =>
  new Promise((resolve) => onAbort(signal, resolve))

/** Lets a server run a task that ends only when it is aborted, and records its starts and ends. */
function leadForEver({ node, name }: VirtualServer, servers: number, events: string[]): void {
  const call = node.lead(jobs, { servers }, async (leading) => {
    events.push(`${name} starts`)
    leading.addEventListener('abort', () => events.push(`${name} aborts`))
    await untilAborted(leading)
  })
  call.catch(({ code }) => events.push(`${name}: ${code}`))
}

interface OfferOptions {
  readonly servers?: number | undefined
  readonly job?: string
  readonly cleanUpMs?: number
}

/**
 * Lets a server run a task that needs some time to clean up, and then saves its name. Returns the
 * means to abort the call, and to make the task fail.
 */
function offer(server: VirtualServer, events: string[], options: OfferOptions = {}) {
  const { servers, job = 'task', cleanUpMs = 1000 } = { servers: 3, ...options }
  const { cluster, node, name } = server
  const draining = new AbortController()
  const failure = Promise.withResolvers<never>()

  const call = node.lead(jobs, { servers, signal: draining.signal }, async (leading) => {
    events.push(`${name} starts ${job}`)
    try {
      await Promise.race([untilAborted(leading), failure.promise])
    } finally {
      await sleep(cluster.clock, cleanUpMs)
      events.push(`${name} ends ${job}`)
      await node.set(jobs, name, 1)
    }
  })
  call.catch(() => {})
  return { call, drain: () => draining.abort(), fail: () => failure.reject(new Error('failed')) }
}

/** Starts three servers that offer to run the task, of which `server1` does. */
async function startTask(options?: OfferOptions) {
  const { cluster, servers } = await startServers(3)
  const events: string[] = []
  const [first] = servers.map((server) => offer(server, events, options))
  await cluster.pass(1000)
  expect(events.splice(0)).toEqual(['server1 starts task'])
  return { cluster, servers, events, first: first! }
}

describe('lead', () => {
  test('settles with the result or the error of the task, and only on the leader', async () => {
    const { cluster, servers } = await startServers(3)
    const [a, b] = servers
    let hasRunElsewhere = false
    const succeeding = a.node.lead(jobs, { servers: 3 }, async () => 42)
    void b.node.lead(jobs, { servers: 3 }, () => (hasRunElsewhere = true))

    expect(await cluster.letRun(succeeding)).toBe(42)
    await cluster.pass(10_000)
    expect(hasRunElsewhere).toBe(false)

    const failing = a.node.lead(jobs, { servers: 3 }, () => JSON.parse('{'))
    await expect(cluster.letRun(failing)).rejects.toThrow(SyntaxError)
    await cluster.waitFor(() => hasRunElsewhere, 100)
  })

  test('moves the task to another server in a partition, and leaves it there', async () => {
    const { cluster, servers } = await startServers(3)
    const events: string[] = []
    for (const server of servers) leadForEver(server, 3, events)
    await cluster.pass(1000)

    cluster.hub.partition(['server1'])
    await cluster.pass(10_000)
    cluster.hub.heal()
    await cluster.pass(10_000)

    expect(events).toEqual(['server1 starts', 'server1 aborts', 'server2 starts'])
  })

  test('starts the task again only after its aborted run has ended', async () => {
    const { cluster, servers } = await startServers(3)
    let runCount = 0
    let failFirstRun!: (error: Error) => void
    const firstRun = new Promise((_, reject) => (failFirstRun = reject))
    const call = servers[0].node.lead(jobs, { servers: 3 }, () => {
      runCount += 1
      return runCount === 1 ? firstRun : 'second run'
    })
    await cluster.pass(1000)

    cluster.hub.partition(['server1'])
    await cluster.pass(5000)
    cluster.hub.heal()
    await cluster.pass(10_000)
    expect(runCount).toBe(1)

    failFirstRun(new Error('aborted late'))
    expect(await cluster.letRun(call)).toBe('second run')
  })

  test('runs the task again if settled() has failed for lack of a majority', async () => {
    const { cluster, servers } = await startServers(3)
    const { node } = servers[0]
    let runCount = 0
    const call = node.lead(jobs, { servers: 3 }, async () => {
      runCount += 1
      if (runCount === 1) cluster.hub.partition(['server1'])
      await node.set(jobs, 'run', runCount)
      await node.settled({ servers: 3 })
      return runCount
    })

    await cluster.pass(10_000)
    cluster.hub.heal()

    expect(await cluster.letRun(call)).toBe(2)
  })

  test('ends 3 seconds after its signal, although the task ignores that', async () => {
    const { cluster, servers } = await startServers(3)
    const stopping = new AbortController()
    const signals: AbortSignal[] = []
    const calls = servers.map(({ node }) =>
      node
        .lead(jobs, { servers: 3, signal: stopping.signal }, (leading) => {
          signals.push(leading)
          return new Promise(() => {})
        })
        .catch(({ code }) => code),
    )
    await cluster.pass(1000)

    stopping.abort()

    expect(signals.map(({ aborted }) => aborted)).toEqual([true])
    const abortedAt = cluster.clock.now()
    expect(await cluster.letRun(Promise.all(calls))).toEqual(['aborted', 'aborted', 'aborted'])
    expect(cluster.clock.now() - abortedAt).toBeCloseTo(3000, -1)
  })

  test('ends when the node stops, before the next leader starts', async () => {
    const { cluster, servers } = await startServers(3)
    const events: string[] = []
    for (const server of servers) leadForEver(server, 3, events)
    await cluster.pass(1000)

    await servers[0].stop()
    await cluster.pass(200)

    expect(events).toEqual([
      'server1 starts',
      'server1 aborts',
      'server1: not-running',
      'server2 starts',
    ])
  })

  test('is not delayed by a server that it reaches only through a relay', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    for (const name of ['server1', 'server3']) cluster.hub.line([name], { nat: true })
    const [branch] = await cluster.add(1, { channels: [jobs], peers: ['server2'] })
    await cluster.pass(10)
    await cluster.add(2, { channels: [jobs], peers: ['server2'] })
    await cluster.pass(30_000)
    expect(branch.node.members().map(({ connected }) => connected)).toEqual([true, true, false])

    let hasRun = false
    void branch.node.lead(jobs, { servers: 3 }, () => (hasRun = true))

    await cluster.waitFor(() => hasRun, 1000)
  })

  const seeds = Array.from({ length: sizeAtLevel({ gate: 6, full: 100 }) }, (_, index) => index + 1)

  test.for(seeds)('never starts while a reachable server runs its task (seed %i)', async (seed) => {
    const count = 3 + (seed % 3) * 2
    const { cluster, servers } = await startServers(count, seed)
    const { hub, random } = cluster
    const running = new Set<string>()
    const overlaps: string[] = []

    const callLead = ({ node, name }: VirtualServer): void => {
      const call = node.lead(jobs, { servers: count }, async (leading) => {
        for (const other of running) {
          if (!hub.isCut(name, other)) overlaps.push(`${name} and ${other} at ${hub.clock.now()}`)
        }
        running.add(name)
        leading.addEventListener('abort', () => running.delete(name))
        await untilAborted(leading)
      })
      call.catch(({ code }) => expect(code).toBe('not-running'))
    }
    for (const server of servers) callLead(server)

    for (let round = 0; round < 8; round += 1) {
      const cutOff = servers.filter(({ name }) => random() < (running.has(name) ? 0.9 : 0.2))
      hub.partition(cutOff.map(({ name }) => name))
      await cluster.pass(12_000 * random())

      if (random() < 0.3) {
        const server = servers[Math.floor(count * random())]!
        if (random() < 0.5) server.kill({ power: random() < 0.5 })
        else await server.stop()
        await server.start()
        callLead(server)
        await cluster.pass(5000 * random())
      }

      hub.heal()
      await cluster.pass(6000 * random())
    }
    await cluster.pass(15_000)

    expect(overlaps).toEqual([])
    expect([...running]).toEqual([servers[0]!.node.leader(jobs, { servers: count })?.name])
  })
})

describe('the next server', () => {
  type Scene = Awaited<ReturnType<typeof startTask>>
  const handoffs: Record<string, (scene: Scene) => unknown> = {
    'the call is aborted': ({ first }) => first.drain(),
    'the task fails': ({ first }) => first.fail(),
    'the node stops': ({ servers }) => servers[0].node.stop(),
    'the node restarts as planned': ({ servers }) => servers[0].node.stop({ returnMs: 15_000 }),
  }

  test.for(Object.keys(handoffs))(
    'starts just after the task has ended, and has its writes, if %s',
    async (handoff) => {
      const scene = await startTask()
      const { cluster, servers, events } = scene

      void handoffs[handoff]!(scene)
      await cluster.waitFor(() => events.length === 2, 1100)

      expect(events).toEqual(['server1 ends task', 'server2 starts task'])
      expect(servers[1].node.get(jobs, 'server1')).toBe(1)
    },
  )

  test.for([
    ['lasting values, in a planned restart', { lasting: true }, 15_000],
    ['lasting values, in a stop', { lasting: true }, 0],
    ['values that are only persistent', { persistent: true }, 15_000],
  ] as const)('has the last 30 kB of a far leader: %s', async ([, kind, returnMs]) => {
    const isString = (value: unknown): value is string => typeof value === 'string'
    const results = defineChannel({ name: 'results', value: isString, ...kind })
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server1', 'server4'], { roundTripMs: 40 })
    const peers = ['server1', 'server2']
    const servers = await cluster.add(3, { channels: [results], peers })
    // This reader acknowledges the writes first, but a new leader does not ask it for them.
    await cluster.add(1, { channels: [{ channel: results, publish: false }], peers })
    await cluster.pass(5000)

    const countsAtStart: number[] = []
    for (const { node } of servers) {
      const call = node.lead(results, { servers: 3 }, async (leading) => {
        countsAtStart.push(node.list(results).length)
        await untilAborted(leading)
        for (let number = 0; number < 240; number += 1) {
          await node.set(results, `job/${number}`, hash('sha512', String(number)))
        }
      })
      call.catch(() => {})
      await cluster.pass(1000)
    }
    await servers[0].stop({ returnMs })
    await cluster.waitFor(() => countsAtStart.length === 2)

    expect(countsAtStart).toEqual([0, 240])
  })

  test('starts only after the task of a new standby has ended', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const pair = { channels: [jobs], entityId: '02:00:00:00:00:01' }
    const [main, spare] = await cluster.add(2, pair)
    spare.node.standBy(true)
    await cluster.pass(10_000)
    const events: string[] = []
    for (const server of [spare, main]) offer(server, events, { servers: undefined })
    await cluster.pass(1000)

    spare.node.standBy(false)
    main.node.standBy(true)
    await cluster.pass(5000)

    expect(events).toEqual(['server1 starts task', 'server1 ends task', 'server2 starts task'])
  })

  test('waits for a task that ignores its signal, until its node has stopped', async () => {
    const { cluster, servers, events, first } = await startTask({ cleanUpMs: 3_600_000 })

    first.drain()
    await cluster.pass(60_000)
    expect(events).toEqual([])

    const stoppedAt = cluster.clock.now()
    await servers[0].stop({ returnMs: 15_000 })
    await cluster.waitFor(() => events.length > 0, 100)
    expect(events).toEqual(['server2 starts task'])
    expect(cluster.clock.now() - stoppedAt).toBeLessThan(3200)
  })

  test('waits for a slow task for as long as handOverMs allows', async () => {
    const { cluster, servers, events } = await startTask({ cleanUpMs: 6000 })

    await servers[0].stop({ handOverMs: 8000 })
    await cluster.pass(100)

    expect(events).toEqual(['server1 ends task', 'server2 starts task'])
    expect(servers[1].node.get(jobs, 'server1')).toBe(1)
  })

  test('is the earliest caller, however old the other publishers are', async () => {
    const { cluster, servers } = await startServers(3)
    const [reader] = await cluster.add(1, { channels: [{ channel: jobs, publish: false }] })
    await cluster.pass(5000)
    const leaders = () => cluster.servers.map(({ node }) => node.leader(jobs, { servers: 3 })?.name)
    expect(reader.node.leader(jobs, { servers: 3 })?.name).toBe('server1')

    const events: string[] = []
    offer(servers[2], events)
    await cluster.pass(100)
    offer(servers[1], events)
    await cluster.pass(5000)

    expect(events).toEqual(['server3 starts task'])
    expect(leaders()).toEqual(['server3', 'server3', 'server3', 'server3'])
  })
})

describe('a running task', () => {
  test('stays where it is when a frozen leader resumes', async () => {
    const { cluster, events } = await startTask()

    cluster.hub.pause('server1')
    await cluster.pass(10_000)
    cluster.hub.resume('server1')
    await cluster.pass(10_000)

    expect(events).toEqual(['server2 starts task', 'server1 ends task'])
  })

  test('stays where it is when a leader whose task has succeeded returns', async () => {
    const { cluster, servers } = await startServers(3)
    const events: string[] = []
    await cluster.letRun(servers[0].node.lead(jobs, { servers: 3 }, () => {}))
    offer(servers[1], events)

    cluster.hub.partition(['server1'])
    await cluster.pass(10_000)
    cluster.hub.heal()
    await cluster.pass(10_000)

    expect(events).toEqual(['server2 starts task'])
  })

  test('stays where it is when a server with a slow clock joins', async () => {
    const { cluster, servers, events } = await startTask()
    const newcomer = servers[2]
    await newcomer.stop()
    newcomer.disk.clear()
    newcomer.clockOffsetMs = -180_000

    cluster.hub.partition([newcomer.name])
    await newcomer.start()
    offer(newcomer, events)
    await cluster.pass(10_000)
    cluster.hub.heal()
    await cluster.pass(10_000)

    expect(events).toEqual([])
  })

  test('stays where it is when a server that has led alone, without servers, returns', async () => {
    const { cluster, events } = await startTask({ servers: undefined })

    cluster.hub.partition(['server3'])
    await cluster.pass(10_000)
    cluster.hub.heal()
    await cluster.pass(10_000)

    expect(events).toEqual(['server3 starts task', 'server3 ends task'])
  })
})

describe('a leader with a near server and a far witness', () => {
  async function startSites(heartbeatMs = 1000) {
    const cluster = new FaithfulCluster({ seed: 1 })
    const wanLink = cluster.hub.line(['server3'], { roundTripMs: 20 })
    const servers = await cluster.add(3, {
      channels: [jobs],
      peers: ['server1', 'server2'],
      heartbeatMs,
    })
    await cluster.pass(10_000)
    const events: string[] = []
    for (const server of servers) {
      leadForEver(server, 3, events)
      await cluster.pass(1000 * (1 + cluster.random()))
    }
    expect(events.splice(0)).toEqual(['server1 starts'])
    return { cluster, wanLink, servers, events }
  }

  test('steps down before its neighbour takes over, 3 seconds after a cut', async () => {
    const { cluster, events } = await startSites()

    cluster.hub.partition(['server1'])
    await cluster.pass(3100)

    expect(events).toEqual(['server1 aborts', 'server2 starts'])
  })

  test.for([1000, 200])(
    'steps down first if the cut closes its LAN connection (heartbeatMs: %i)',
    async (heartbeatMs) => {
      const { cluster, servers, events } = await startSites(heartbeatMs)
      const [leader, neighbour, witness] = servers
      // This is the worst moment, because the witness has only just been heard.
      await witness.node.set(jobs, 'last', 1)
      await cluster.waitFor(() => leader.node.get(jobs, 'last') === 1)

      cluster.hub.partition(['server1'])
      leader.network.dropConnectionsTo(cluster.hub.host(neighbour.name))
      neighbour.network.dropConnectionsTo(cluster.hub.host(leader.name))
      await cluster.pass(2000)

      expect(events).toEqual(['server1 aborts', 'server2 starts'])
    },
  )

  test('continues while the WAN link stalls', async () => {
    const { cluster, wanLink, events } = await startSites()

    wanLink.isOut = true
    await cluster.pass(10_000)

    expect(events).toEqual([])
  })

  test('counts the silent witness if its neighbour died earlier', async () => {
    const { cluster, wanLink, servers, events } = await startSites()
    servers[1].kill({ power: true })
    await cluster.pass(5000)

    wanLink.isOut = true
    await cluster.pass(5000)

    expect(events).toEqual([])
  })

  test('counts the silent witness if only a near reader is lost with it', async () => {
    const { cluster, wanLink, servers, events } = await startSites()
    const [reader] = await cluster.add(1, { channels: [{ channel: jobs, publish: false }] })
    await servers[1].stop()
    await cluster.pass(10_000)
    events.length = 0

    reader.kill({ power: true })
    wanLink.isOut = true
    await cluster.pass(5000)

    expect(events).toEqual([])
  })
})

describe('a leader that is alone at its site', () => {
  test('continues when another server loses its connection to the only other voter', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    for (const name of ['server1', 'server2']) cluster.hub.line([name])
    const peers = ['server1', 'server2']
    const [leader, voter] = await cluster.add(2, { channels: [jobs], peers })
    const [reader] = await cluster.add(1, { channels: [{ channel: jobs, publish: false }], peers })
    await cluster.pass(10_000)
    const events: string[] = []
    leadForEver(leader, 3, events)
    await cluster.pass(2000)

    reader.network.dropConnectionsTo(cluster.hub.host(voter.name))
    await cluster.pass(5000)

    expect(events).toEqual(['server1 starts'])
  })

  test('steps down first, although late acknowledgements have made its links look slow', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server1'], { roundTripMs: 200 })
    const servers = await cluster.add(3, { channels: [jobs], peers: ['server1', 'server2'] })
    await cluster.pass(10_000)
    const events: string[] = []
    for (const server of servers) {
      leadForEver(server, 3, events)
      await cluster.pass(2000)
    }

    // Only the leader's pings are held up, so only the leader lengthens its timeouts.
    for (const { name } of servers.slice(1)) cluster.hub.pause(name)
    await cluster.pass(4500)
    for (const { name } of servers.slice(1)) cluster.hub.resume(name)
    await cluster.pass(150)
    cluster.hub.partition(['server1'])
    await cluster.pass(40_000)

    expect(events).toEqual(['server1 starts', 'server1 aborts', 'server2 starts'])
  })

  test('steps down first, although its successor has a shorter heartbeat interval', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server1'], { roundTripMs: 40 })
    for (const heartbeatMs of [15_000, 1000, 15_000]) {
      await cluster.add(1, { channels: [jobs], peers: ['server1', 'server2'], heartbeatMs })
    }
    await cluster.pass(60_000)
    const events: string[] = []
    for (const server of cluster.servers) {
      leadForEver(server, 3, events)
      await cluster.pass(20_000)
    }

    cluster.hub.partition(['server1'])
    await cluster.pass(90_000)

    expect(events).toEqual(['server1 starts', 'server1 aborts', 'server2 starts'])
  })

  test('outlasts a stall that its long heartbeat interval allows for', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    cluster.hub.line(['server1'], { roundTripMs: 40 })
    const options = { channels: [jobs], peers: ['server1'], heartbeatMs: 15_000 }
    const servers = await cluster.add(2, options)
    await cluster.pass(60_000)
    const events: string[] = []
    leadForEver(servers[0], 2, events)
    await cluster.pass(30_000)
    // A job with the default interval cannot take over once it has left.
    const [job] = await cluster.add(1, { peers: ['server1'], storage: undefined })
    await cluster.pass(5000)
    await job.stop()
    await cluster.pass(20_000)

    cluster.hub.pause('server2')
    await cluster.pass(14_000)
    cluster.hub.resume('server2')
    await cluster.pass(30_000)

    expect(events).toEqual(['server1 starts'])
  })
})

describe('a one-off task', () => {
  test('is not repeated after its server has been without a majority', async () => {
    const { cluster, servers } = await startServers(2)
    const runs: string[] = []
    const call = ({ node, name }: VirtualServer) =>
      node.lead(jobs, { servers: 3 }, () => runs.push(name))
    await cluster.letRun(call(servers[0]))

    await servers[1].stop()
    await cluster.pass(5000)
    await servers[1].start()
    void call(servers[1])
    await cluster.pass(10_000)

    expect(runs).toEqual(['server1'])
  })

  test('runs once if its candidacy is lost, and a server with a slow clock calls too', async () => {
    const { cluster, servers } = await startServers(3)
    const runs: string[] = []
    const call = ({ node, name }: VirtualServer) =>
      void node.lead(jobs, { servers: 3 }, () => runs.push(name))
    servers[2].clockOffsetMs = -4000

    cluster.hub.loss = 1
    call(servers[1])
    await cluster.pass(1)
    call(servers[2])
    await cluster.pass(1)
    cluster.hub.loss = 0
    await cluster.pass(5000)

    expect(runs).toHaveLength(1)
  })
})

describe('two jobs of one channel', () => {
  test.for(['fail', 'drain'] as const)('both move if one is told to %s', async (action) => {
    const { cluster, servers, events, first } = await startTask()
    for (const server of servers) offer(server, events, { job: 'report' })
    await cluster.pass(1000)

    first[action]()
    await cluster.pass(5000)

    expect(events).toEqual([
      'server1 starts report',
      'server1 ends task',
      'server1 ends report',
      'server2 starts task',
      'server2 starts report',
    ])
  })

  test('do not affect each other if no other server could take them', async () => {
    const { cluster, servers } = await startServers(3)
    const events: string[] = []
    const first = offer(servers[0], events)
    offer(servers[0], events, { job: 'report' })
    await cluster.pass(1000)

    first.fail()
    await cluster.pass(5000)

    expect(events).toEqual(['server1 starts task', 'server1 starts report', 'server1 ends task'])
  })
})

describe('the conditions of lead', () => {
  const conditionsOf = ({ node }: VirtualServer): string[] =>
    node
      .conditions()
      .filter(({ subject }) => subject === 'jobs')
      .map(({ kind, message }) => `${kind}: ${message}`)

  test('report a missing majority after 10 seconds, and until it is back', async () => {
    const { cluster, servers } = await startTask()
    const phases: string[] = []
    servers[0].node.addEventListener('condition', ({ detail: { kind, phase } }) => {
      if (kind === 'no-leader') phases.push(phase)
    })

    await servers[1].stop()
    await servers[2].stop()
    await cluster.pass(9000)
    expect(conditionsOf(servers[0])).toEqual([])
    await cluster.pass(2500)
    expect(conditionsOf(servers[0])).toEqual([
      expect.stringMatching(/^no-leader: .* majority of 3 servers, and this server reaches 1/),
    ])

    await servers[1].start()
    await cluster.pass(5000)
    expect(conditionsOf(servers[0])).toEqual([])
    expect(phases).toEqual(['begun', 'over'])
  })

  test('report a task that ignores its signal, until it ends', async () => {
    const { cluster, servers, first } = await startTask({ cleanUpMs: 20_000 })

    first.drain()
    await cluster.pass(12_000)
    expect(conditionsOf(servers[0])).toEqual([expect.stringMatching(/^no-leader: .* not ended/)])

    await cluster.pass(9000)
    expect(conditionsOf(servers[0])).toEqual([])
  })

  test('report one publisher too many, but not a reader', async () => {
    const { cluster, servers } = await startTask()
    await cluster.add(1, { channels: [{ channel: jobs, publish: false }] })
    await cluster.pass(15_000)
    expect(conditionsOf(servers[1])).toEqual([])

    const [extra] = await cluster.add(1, { channels: [jobs] })
    await cluster.pass(15_000)
    expect(conditionsOf(servers[1])).toEqual([
      expect.stringMatching(/^too-many-servers: 4 servers publish jobs/),
    ])

    await extra.stop()
    await cluster.pass(100)
    expect(conditionsOf(servers[1])).toEqual([])
  })
})
