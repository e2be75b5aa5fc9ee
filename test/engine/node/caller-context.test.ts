import { AsyncLocalStorage } from 'node:async_hooks'
import { createNode } from 'lampfield'
import { expect, test } from 'vitest'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

test('a condition of until always has the AsyncLocalStorage of its caller', async (t) => {
  const [cluster, { node }] = await startVirtualCluster(1)
  const user = new AsyncLocalStorage<string>()
  t.onTestFinished(() => user.disable())
  const seen = new Set<string>()
  const waitFor = (name: string): Promise<unknown> =>
    user.run(name, () =>
      node.until(() => {
        seen.add(`${name} as ${user.getStore()}`)
        return node.get('device_state', `PJSIP/${name}`)
      }),
    )

  const waits = [waitFor('ann'), waitFor('bob')]
  await cluster.pass(1000)
  await user.run('cy', () => node.set('device_state', 'PJSIP/bob', 'BUSY'))
  await node.set('device_state', 'PJSIP/ann', 'INUSE')

  expect(await cluster.letRun(Promise.all(waits))).toEqual(['INUSE', 'BUSY'])
  expect([...seen]).toEqual(['ann as ann', 'bob as bob'])
})

test('a listener for an expiry never has the AsyncLocalStorage of another caller', async (t) => {
  await using node = createNode({ mdns: false, listen: ['127.0.0.1:0'] })
  await node.start()
  const user = new AsyncLocalStorage<string>()
  t.onTestFinished(() => user.disable())
  const seen: (string | undefined)[] = []
  node.addEventListener('change', ({ detail }) => {
    if (detail.after === undefined) seen.push(user.getStore())
  })

  // More than a hundred values that expire together are removed in one job.
  for (let number = 0; number < 300; number += 1) {
    const key = `PJSIP/${number}`
    void user.run(key, () => node.set('device_state', key, 'INUSE', { ttlMs: 1 }))
  }
  await node.until(() => seen.length === 300)

  expect(new Set(seen)).toEqual(new Set([undefined]))
})
