/** Tests API calls that are made while a node is starting or stopping. */
import { describe, expect, test } from 'vitest'
import { FaithfulCluster, startVirtualCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive } from '../../support/virtual-wait.ts'

const neverResolve = (): Promise<void> => new Promise(() => {})
const outcomeOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(
    () => 'resolved',
    ({ code }: { readonly code: string }) => code,
  )

const nodeOptions = { latestDevices: ['*'] }

describe('a node that stops', () => {
  test.for([
    [0, 'not-running', undefined],
    [1000, 'resolved', 'INUSE'],
  ] as const)(
    'rejects or delivers a concurrent write, with a handoff of %d ms',
    async ([handOverMs, outcome, value]) => {
      const [cluster, { node }, other] = await startVirtualCluster(2, nodeOptions)
      const stopped = node.stop({ handOverMs })
      const set = outcomeOf(node.set('device_state', 'Custom:late', 'INUSE'))
      await cluster.letRun(stopped)
      await cluster.pass(1000)
      expect([await set, other.node.get('device_state', 'Custom:late')]).toEqual([outcome, value])
    },
  )

  test('completes a late unset and a late watch without effect', async () => {
    const [cluster, { node }] = await startVirtualCluster(2, nodeOptions)
    await node.set('device_state', 'Custom:night', 'INUSE')
    const stopped = node.stop()
    const [unset, watched] = [node.unset('device_state', 'Custom:night'), node.watch().next()]
    await cluster.letRun(stopped)
    expect(await unset).toBe(false)
    expect(await watched).toMatchObject({ done: true })
  })

  test('rejects a running measurement of round trips', async () => {
    const [cluster, server] = await startVirtualCluster(2, nodeOptions)
    const outcome = outcomeOf(server.node.roundTrips({ changes: 1000 }))
    await cluster.pass(20)
    await server.stop()
    expect(await cluster.letRun(outcome)).toBe('not-running')
  })

  test('lets a short prepare finish', async () => {
    const [cluster, server] = await startVirtualCluster(2, nodeOptions)
    await server.stop()
    const { node } = server
    const calls = [
      node.start({ prepare: () => new Promise((resolve) => cluster.clock.after(100, resolve)) }),
      node.stop(),
    ]
    expect(await cluster.letRun(Promise.all(calls.map(outcomeOf)))).toEqual([
      'resolved',
      'resolved',
    ])
  })

  test('has the status stopped even if its network fails to close', async () => {
    const [, { node, network }] = await startVirtualCluster(2, nodeOptions)
    network.stop = () => Promise.reject(new Error('EIO'))
    await expect(node.stop()).rejects.toThrow('EIO')
    expect(node.status).toBe('stopped')
  })
})

describe('a node that starts', () => {
  test.for(['the signal', 'stop'])(
    'can start again after %s has aborted a pending prepare',
    async (cause) => {
      const [cluster, server] = await startVirtualCluster(2, nodeOptions)
      await server.stop()
      const [{ node }, abort, outcomes] = [server, new AbortController(), [] as unknown[]]
      void outcomeOf(node.start({ signal: abort.signal, prepare: neverResolve })).then((outcome) =>
        outcomes.push(outcome),
      )
      await cluster.pass(100)
      if (cause === 'the signal') abort.abort()
      else void node.stop()
      await cluster.pass(1000)
      expect([outcomes, node.status]).toEqual([['aborted'], 'stopped'])
      await cluster.letRun(node.start())
      expect(node.status).toBe('running')
    },
  )

  test('joins although its logger throws', async () => {
    const throwDiskFull = (): never => {
      throw new Error('ENOSPC')
    }
    const cluster = new FaithfulCluster({ seed: 1 })
    await cluster.add(2, {
      log: { error: throwDiskFull, warn: throwDiskFull, info: throwDiskFull, debug: throwDiskFull },
    })
    await waitUntilAllAlive(cluster)
  })
})
