/** Tests what a node says about absent servers that it has known. */
import { describe, expect, test } from 'vitest'
import { formatConditions } from '../../../src/engine/model/condition.ts'
import { addServers, startVirtualCluster } from '../../support/virtual-cluster.ts'

describe('a known server', () => {
  test('is one server, although it has once crashed under another name', async () => {
    const [cluster, observer, renamed] = await startVirtualCluster(2)
    await renamed.stop()
    await renamed.start({ name: 'typo' })
    await cluster.pass(3000)
    renamed.kill()
    await renamed.start({ name: 'server2' })
    await cluster.pass(5000)

    await renamed.stop()
    await observer.stop()
    await observer.start()
    await cluster.pass(5000)

    expect(formatConditions(observer.node.conditions()).join()).not.toContain('typo')
    expect((await cluster.letRun(observer.node.check())).members).toEqual([])
  })

  test('that was forgotten leaves the advice to remove its peer address', async () => {
    const [cluster, retired] = await startVirtualCluster(1)
    const [branch] = await addServers(cluster, 1, { mdns: false, peers: [retired.name] })
    await cluster.pass(3000)
    retired.kill()
    await cluster.pass(10_000)

    await cluster.letRun(branch.node.forget(retired.name))
    await cluster.pass(30_000)

    expect(formatConditions(branch.node.conditions()).join()).toContain(
      'If that server was decommissioned, remove its address from the option peers.',
    )
  })
})
