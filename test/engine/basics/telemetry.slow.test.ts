/** Tests the log lines and counters that a node produces when something fails. */
import type { NodeOptions } from 'lampfield'
import { describe, expect, test, vi } from 'vitest'
import { DeadlineTimer, guardTimers } from '../../../src/engine/basics/clock.ts'
import { GossipMessage } from '../../../src/engine/feed/messages.ts'
import { forgeUpdate } from '../../support/hostile-member.ts'
import { interruptSync } from '../../support/sync-faults.ts'
import { toTuple } from '../../support/tuple.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

/** Starts three servers. The first one uses `options`, and its log is collected in `lines`. */
async function startWithLogCapture(options: NodeOptions = {}) {
  const lines: string[] = []
  const logAt = (level: string) => (line: string) => void lines.push(`${level} ${line}`)
  const log = {
    error: logAt('error'),
    warn: logAt('warn'),
    info: logAt('info'),
    debug: logAt('debug'),
  }

  const cluster = new FaithfulCluster({ seed: 1 })
  await cluster.add(1, { log, ...options })
  await cluster.add(2)
  await cluster.pass(2000)
  const [a, b, c] = toTuple(3, cluster.servers)
  return { cluster, lines, a, b, c }
}

describe('the log', () => {
  test('records a join, a partition and its healing at debug level', async () => {
    const { cluster, lines } = await startWithLogCapture()
    cluster.hub.partition(['server1'])
    await cluster.pass(8000)
    cluster.hub.heal()
    await cluster.pass(3000)

    const sync = /sync with server2#\S+ \(new connection\): \d+ bytes in \d+ ms/
    const expectedLines = [
      /connected with/,
      sync,
      /this node is ready after/,
      /status of server2#\S+: suspect \(may-refute\)/,
      /status of server2#\S+: dead \(silent\)/,
      /connected with server2/,
      sync,
    ]
    expect(lines.join('\n')).toMatch(
      new RegExp(expectedLines.map(({ source }) => source).join('[^]*')),
    )
  })

  test('of a healthy cluster has only debug lines', async () => {
    const { cluster, lines } = await startWithLogCapture()
    lines.length = 0
    await cluster.pass(60_000)
    expect(lines.filter((line) => !line.startsWith('debug'))).toEqual([])
  })

  test('cannot be flooded by a peer', async () => {
    const { cluster, lines, a, b } = await startWithLogCapture()
    // Gossipsub would drop identical messages.
    for (let count = 0; count < 1000; count += 1) {
      b.network.publish(Uint8Array.of(255, count >> 8, count))
    }
    await cluster.pass(100)

    expect(a.node.stats()['dropped_undecodable']).toBe(1000)
    expect(lines.filter((line) => line.includes('dropped a message'))).toHaveLength(3)
  })
})

describe('a failed sync', () => {
  test('is counted, and logged with its peer and cause', async () => {
    const { cluster, lines, a } = await startWithLogCapture()
    interruptSync(a, 1)
    await cluster.pass(5000)

    expect(a.node.stats()).toMatchObject({ syncs_failed: 1, internal_errors: 0 })
    expect(lines).toContainEqual(
      expect.stringMatching(/^debug sync with server.*failed: its response was cut off/),
    )
  })

  test('fails the simulation with its stack if a bug is the cause', async () => {
    const { cluster, lines, a } = await startWithLogCapture()
    interruptSync(a, 1, () => {
      throw new TypeError('a bug')
    })

    await expect(cluster.pass(5000)).rejects.toThrow(/TypeError: a bug\n +at /)
    expect(lines).toContainEqual(
      expect.stringMatching(/^error internal error in a sync with server/),
    )
  })
})

describe('a bug in a background task', () => {
  test('is counted, and fails the simulation with its stack', async () => {
    const { cluster, lines, a } = await startWithLogCapture()
    a.node.internals.runInBackground('a task', Promise.reject(new RangeError('a bug')))

    await expect(cluster.pass(100)).rejects.toThrow(/RangeError: a bug\n +at /)
    expect(lines).toContain('error internal error in a task, please report it: a bug')
    expect(a.node.stats()['internal_errors']).toBe(1)
  })

  test.for(['a timer', 'a commit'])('is logged in %s, and the heartbeats go on', async (task) => {
    const { cluster, lines, a } = await startWithLogCapture()
    await cluster.pass(10_300)
    const publish = vi.spyOn(a.network, 'publish').mockImplementationOnce(() => {
      throw new RangeError('a bug')
    })
    if (task === 'a commit') await a.node.set('device_state', 'PJSIP/100', 'INUSE')

    await expect(cluster.pass(1000)).rejects.toThrow('a bug')
    expect(lines).toContain(`error internal error in ${task}, please report it: a bug`)
    await cluster.pass(1000)
    expect(publish.mock.calls.length).toBeGreaterThan(1)
  })

  test('does not stop a timer whose task sets its own next deadline', async () => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const task = vi.fn<() => void>().mockImplementationOnce(() => {
      throw new RangeError('a bug')
    })
    const timer = new DeadlineTimer(
      guardTimers(cluster.clock, () => {}),
      task,
    )
    timer.start()
    timer.wakeBy(0)

    await cluster.pass(5000)
    expect(task).toHaveBeenCalledTimes(2)
  })
})

describe('stats()', () => {
  test('counts dials by their result', async () => {
    const { a } = await startWithLogCapture({ peers: ['server2', 'gone'] })
    expect(a.node.stats()['dials_connected']).toBeGreaterThan(0)
    expect(a.node.stats()['dials_failed']).toBeGreaterThan(0)
  })

  test('counts a message with a forged signature', async () => {
    const { cluster, a, b, c } = await startWithLogCapture()
    await cluster.letRun(forgeUpdate(b, c, 'PJSIP/100'))
    await cluster.pass(100)
    expect(a.node.stats()['dropped_signature']).toBe(1)
  })

  test('counts a message whose updates do not match its hash', async () => {
    const { cluster, a, b } = await startWithLogCapture()
    await cluster.pass(100)
    const publish = b.network.publish.bind(b.network)
    b.network.publish = (data) =>
      publish(
        GossipMessage.encode({ ...GossipMessage.decode(data), updates: [Uint8Array.of(0, 0)] }),
      )

    await b.node.set('device_state', 'PJSIP/100', 'INUSE')
    await cluster.pass(100)
    expect(a.node.stats()['dropped_hash']).toBe(1)
  })

  test('counts the messages of a server with too many entries', async () => {
    const { cluster, a, b } = await startWithLogCapture({ entriesMax: 2 })
    for (const number of [1, 2, 3]) await b.node.set('device_state', `PJSIP/${number}`, 'INUSE')
    await cluster.pass(100)
    expect(a.node.stats()['dropped_limit']).toBeGreaterThan(0)
  })
})
