/** Tests the model of the bench's emulated hosts, with tasks that declare their own CPU time. */
import { describe, expect, test } from 'vitest'
import { EmulatedHost, TcpServer, TcpSocket, type Lan } from '../harness/emulation/lan.ts'
import { Scheduler } from '../harness/emulation/scheduler.ts'
import {
  describeVerdict,
  FalseVerdicts,
} from '../suites/convergence/large-clusters/false-verdicts.ts'

const port = 4001

function createHosts(slowdown = 1) {
  let cpuMs = 0
  const scheduler = new Scheduler(() => {
    const startMs = cpuMs
    return () => cpuMs - startMs
  })
  const lan: Lan = new Map()
  const events: string[] = []

  return {
    scheduler,
    events,
    a: new EmulatedHost(scheduler, slowdown, lan, '10.9.0.1'),
    b: new EmulatedHost(scheduler, slowdown, lan, '10.9.0.2'),
    work: (ms: number): void => void (cpuMs += ms),
    record: (event: string): void => void events.push(`${event} at ${Math.floor(scheduler.now)}`),
  }
}

/** Connects host `a` to host `b`, which records what it receives. */
function connect({ a, b, record }: ReturnType<typeof createHosts>): TcpSocket {
  const server = new TcpServer(b).on('connection', (socket: TcpSocket) => {
    socket.on('data', (data) => record(String(data)))
    socket.on('close', () => record('close'))
  })
  server.listen({ port }, () => {})
  return new TcpSocket(a, b.address, port).connect()
}

describe('an emulated host', () => {
  test('is busy for the slowed time of a task and its promise jobs, while others run', async () => {
    const { scheduler, a, b, work, record, events } = createHosts(3)

    a.enqueue(() => void Promise.resolve(10).then(work))
    a.enqueue(() => record('a continues'))
    b.enqueue(() => work(1))
    b.enqueue(() => record('b continues'))
    await scheduler.run()

    expect(events).toEqual(['b continues at 3', 'a continues at 30'])
  })

  test('sees its clock advance within a task', async () => {
    const { scheduler, a, work } = createHosts(3)
    const readings: number[] = []

    a.enqueue(() => {
      for (const ms of [0, 2, 5]) {
        work(ms)
        readings.push(scheduler.readElapsedMs())
      }
    })
    await scheduler.run()

    expect(readings).toEqual([0, 6, 21])
  })

  test('sends its data once the task has ended', async () => {
    const hosts = createHosts()
    const socket = connect(hosts)

    socket.on('connect', () => {
      socket.write(Buffer.from('hello'))
      hosts.work(20)
    })
    await hosts.scheduler.run()

    expect(hosts.events).toEqual(['hello at 20'])
  })

  test('retransmits with backoff during a partition', async () => {
    const hosts = createHosts()
    const socket = connect(hosts)

    socket.on('connect', () => {
      hosts.b.isIsolated = true
      socket.write(Buffer.from('hello'))
    })
    hosts.scheduler.after(1000, () => (hosts.b.isIsolated = false))
    await hosts.scheduler.run()

    expect(hosts.events).toEqual([`hello at ${200 + 400 + 800}`])
  })

  test('closes its connections when it is killed, and runs no further task', async () => {
    const hosts = createHosts()
    connect(hosts)

    hosts.scheduler.after(50, () => {
      hosts.a.kill()
      hosts.a.enqueue(() => hosts.record('a task'))
    })
    await hosts.scheduler.run()

    expect(hosts.events).toEqual(['close at 50'])
  })

  test('sends nothing after a kill has closed its first connection', async () => {
    const hosts = createHosts()
    const busySocket = connect(hosts)
    new TcpSocket(hosts.a, hosts.b.address, port).connect()

    hosts.scheduler.after(40, () => {
      hosts.a.enqueue(() => {
        busySocket.write(Buffer.from('hello'))
        hosts.work(30)
      })
    })
    hosts.scheduler.after(50, () => hosts.a.kill())
    await hosts.scheduler.run()

    expect(hosts.events).toEqual(['hello at 50', 'close at 50', 'close at 50'])
  })

  test('accepts one connection in each turn, and loses no data of those that wait', async () => {
    const { scheduler, a, b, work, record, events } = createHosts()
    const server = new TcpServer(b).on('connection', (socket: TcpSocket) => {
      record('accepted')
      socket.on('data', () => record('data'))
    })
    server.listen({ port }, () => {})

    // Each turn of the server's event loop takes 10 ms.
    function runTurn(): void {
      work(10)
      if (scheduler.now < 100) scheduler.after(0, () => b.enqueue(runTurn))
    }
    b.enqueue(runTurn)
    for (let count = 0; count < 3; count += 1) {
      const socket = new TcpSocket(a, b.address, port).connect()
      socket.on('connect', () => socket.write(Buffer.from('hello')))
    }
    await scheduler.run()

    const accepted = events.filter((event) => event.startsWith('accepted'))
    expect(accepted).toEqual(['accepted at 20', 'accepted at 30', 'accepted at 40'])
    expect(events.filter((event) => event.startsWith('data'))).toHaveLength(3)
  })
})

describe('a false verdict', () => {
  test('counts once, however many nodes follow its accuser', () => {
    const { a: host } = createHosts()
    const verdicts = new FalseVerdicts()
    const report = (status: 'suspect' | 'dead', observer: string, member: string, at: number) =>
      verdicts.record(status, {
        observer: { name: observer, host },
        member: { name: member, host },
        at,
      })

    report('suspect', 'node2', 'node1', 0)
    report('suspect', 'node3', 'node1', 700)
    report('suspect', 'node3', 'node5', 800)
    report('suspect', 'node4', 'node1', 1400)
    report('dead', 'node2', 'node1', 1650)
    report('suspect', 'node4', 'node1', 9000)

    expect(verdicts.all.map((verdict) => describeVerdict(verdict).split('. ')[0])).toEqual([
      'node2 suspected node1 0 s after the start, and 2 others followed',
      'node3 suspected node5 0.8 s after the start, and 0 others followed',
      'node2 declared node1 dead 1.7 s after the start, and 0 others followed',
      'node4 suspected node1 9 s after the start, and 0 others followed',
    ])
  })

  test('names the longest task and the longest wait that came shortly before it', async () => {
    const { scheduler, a, b, work } = createHosts(2)
    b.enqueue(() => work(1000))
    scheduler.after(9000, () => {
      for (const ms of [100, 150, 50, 10]) b.enqueue(() => work(ms))
    })
    await scheduler.run()

    const verdicts = new FalseVerdicts()
    const member = { name: 'node2', host: b }
    verdicts.record('suspect', { observer: { name: 'node1', host: a }, member, at: 10_000 })

    expect(describeVerdict(verdicts.all[0]!)).toMatch(/task before that took 300 ms, .* 600 ms\.$/)
  })
})
