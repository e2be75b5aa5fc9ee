/** Checks that a node's event listeners behave like listeners on a standard `EventTarget`. */
import { describe, expect, test, vi } from 'vitest'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

describe('a listener', () => {
  test.for(['aborted', 'removed'])('is not called once an earlier one has %s it', async (how) => {
    const [server] = await new FaithfulCluster({ seed: 1 }).add(1)
    const { node } = server
    const controller = new AbortController()
    const second = vi.fn()
    const third = vi.fn()
    node.addEventListener('change', () => {
      if (how === 'aborted') controller.abort()
      else node.removeEventListener('change', second)
    })
    node.addEventListener('change', second, { signal: controller.signal })
    node.addEventListener('change', third)

    await node.set('device_state', 'PJSIP/100', 'INUSE')

    expect(second).not.toHaveBeenCalled()
    expect(third).toHaveBeenCalledOnce()
  })
})
