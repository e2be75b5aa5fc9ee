/** Tests real nodes with several addresses each, which the virtual network does not simulate. */
import { createNode } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { sleep } from '../../support/wait.ts'

// Only Linux has more than one loopback address by default.
describe.runIf(process.platform === 'linux')('a peer that is configured with two addresses', () => {
  test('is joined once its wrong cluster name is corrected', async () => {
    await using misnamed = createNode({
      mdns: false,
      cluster: 'shop',
      listen: ['127.0.0.1:0', '127.0.0.2:0'],
    })
    await misnamed.start()
    const listen = misnamed.addresses()
    await using node = createNode({ mdns: false, peers: listen, listen: ['127.0.0.1:0'] })
    await node.start({ waitForJoin: false })
    await expect.poll(() => node.stats()['dials_connected']).toBeGreaterThan(1)
    await sleep(1500)

    await misnamed.stop()
    await using corrected = createNode({ mdns: false, listen })
    await corrected.start({ waitForJoin: false })
    await expect.poll(() => node.stats()['members_alive'], { timeout: 20_000 }).toBe(2)
  })
})
