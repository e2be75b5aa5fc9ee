import { VirtualCluster } from 'lampfield/testing'
import { expect, test } from 'vitest'
import { expectDropWithLittleTraffic } from '../cluster/membership/silent-server.ts'

test.for([100, 200] as const)(
  '%s servers drop a silent one within 3 s, and need little traffic',
  { timeout: 600_000 },
  expectDropWithLittleTraffic,
)

test('200 servers find each other, see a change and a death', { timeout: 400_000 }, async () => {
  const cluster = new VirtualCluster({ seed: 1 })
  const servers = await cluster.add(200)
  expect(await cluster.settle(60_000)).toBeDefined()
  const [first, ...others] = servers
  const areAll = (state: string | undefined): boolean => others.every(({ node }) => node.get('device_state', 'PJSIP/alice') === state)
  void first!.node.set('device_state', 'PJSIP/alice', 'INUSE')
  expect(await cluster.until(() => areAll('INUSE'), 2000, 10)).toBeDefined()
  expect(await cluster.letRun(first!.node.check())).toMatchObject({ agreed: true })
  first!.kill()
  expect(await cluster.until(() => areAll(undefined), 60_000, 500)).toBeDefined()
})
