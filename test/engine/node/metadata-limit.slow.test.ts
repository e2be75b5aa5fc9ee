import { createNode } from 'lampfield'
import { describe, expect, test, vi } from 'vitest'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

describe('the metadata of a node', () => {
  test('stays as it was, with one warning, while the callback returns too much', async () => {
    const warn = vi.fn()
    const [cluster, author, reader] = await startVirtualCluster(2, { log: { ...silentLog, warn } })
    let text = ''
    author.node.introduce(() => ({ text }))
    const lengthAfterReturning = async (nextText: string): Promise<number | undefined> => {
      text = nextText
      await cluster.pass(5000)
      return reader.node.members()[1]?.facts['text']?.length
    }

    expect(await lengthAfterReturning('short')).toBe(5)
    expect(await lengthAfterReturning('ü'.repeat(1_900_000))).toBe(5)
    expect(await lengthAfterReturning('shorter')).toBe(7)
    expect(warn).toHaveBeenCalledExactlyOnceWith(
      expect.stringContaining('returned 3800011 bytes of JSON, and the limit is 3800000'),
    )
  })

  test('reaches a new node over a real connection if it is exactly at the limit', async () => {
    const facts = { text: 'x'.repeat(3_800_000 - '{"text":""}'.length) }
    const options = { mdns: false, listen: ['127.0.0.1:0'] }
    await using author = createNode(options)
    author.introduce(() => facts)
    await author.start()
    await using reader = createNode({ ...options, peers: author.addresses() })
    await reader.start()

    const member = await reader.until(() => reader.members()[1])

    expect(member.facts['text']?.length).toBe(facts.text.length)
  })
})
