import { VirtualCluster } from 'lampfield/testing'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { ClusterState } from '../../../src/model/cluster-state.ts'
import { waitUntil } from '../../support/virtual-wait.ts'

describe('watches of exact keys', () => {
  test('open without a scan of the channel, and each gets only its key', async () => {
    const cluster = new VirtualCluster({ seed: 1 })
    const [a, b] = await cluster.add(2)
    const keys = Array.from({ length: 200 }, (_, index) => `PJSIP/${index}`)
    for (const key of keys) await a!.node.set('device_state', key, 'INUSE')
    await waitUntil(cluster, () => b!.node.list('device_state').length === keys.length, 10_000, 10)
    const scan = vi.spyOn(ClusterState.prototype, 'keys')
    onTestFinished(() => scan.mockRestore())

    const watches = keys.map((key) => b!.node.watch(key, { initial: true }))
    const read = () => Promise.all(watches.map(async (watch) => (await watch.next()).value))
    expect(scan).not.toHaveBeenCalled()
    expect(await read()).toMatchObject(keys.map((key) => ({ key, after: 'INUSE' })))

    a!.kill()
    expect(await cluster.letRun(read())).toMatchObject(
      keys.map((key) => ({ key, after: undefined })),
    )
  })

  test('continue when another watch of the key ends', async () => {
    const [server] = await new VirtualCluster({ seed: 1 }).add(1)
    const { node } = server!
    const [ended, ...open] = ['PJSIP/1', 'PJSIP/1', 'PJSIP/*'].map((key) => node.watch(key))

    await ended!.return!()
    await node.set('device_state', 'PJSIP/1', 'BUSY')

    for (const watch of open) expect((await watch.next()).value).toMatchObject({ after: 'BUSY' })
  })
})
