import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, test } from 'vitest'
import { startVirtualCluster } from '../support/virtual-cluster.ts'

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
