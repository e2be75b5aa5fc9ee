import { describe, expect, test } from 'vitest'
import { expectDropWithLittleTraffic } from '../../support/silent-server.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

describe('a large cluster', () => {
  // Connecting every pair of 200 servers takes minutes, so all assertions share one cluster.
  test.for([100, 200] as const)(
    'of %s servers replicates and detects failures with little traffic',
    async (count) => {
      const cluster = await expectDropWithLittleTraffic(count)
      const [silent, first, ...others] = cluster.servers
      const allOthersShow = (state: string | undefined): boolean =>
        others.every(({ node }) => node.get('device_state', 'PJSIP/bob') === state)
      void first!.node.set('device_state', 'PJSIP/bob', 'INUSE')
      await waitUntil(cluster, () => allOthersShow('INUSE'), 2000, 10)
      expect(await cluster.letRun(first!.node.forget(silent!.name))).toBe(true)
      expect(await cluster.letRun(first!.node.check())).toMatchObject({ agreed: true })
      first!.kill()
      await waitUntil(cluster, () => allOthersShow(undefined), 60_000, 500)
    },
  )
})
