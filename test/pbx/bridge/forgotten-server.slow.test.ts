/** Tests, in virtual time, what becomes of the voicemail counts of a forgotten server. */
import { describe, expect, test } from 'vitest'
import { startSitePair } from '../../support/bridge/site-pair.ts'
import { VirtualSite } from '../../support/bridge/virtual-site.ts'
import { addServers } from '../../support/virtual-cluster.ts'

const mailboxes = Array.from({ length: 10 }, (_, index) => `${100 + index}@default`)
const lastMailbox = mailboxes.at(-1)!

async function startWithMessages(): ReturnType<typeof startSitePair> {
  const [cluster, a, b] = await startSitePair()
  for (const mailbox of mailboxes) b.asterisk.setMailbox(mailbox, 2, 1)
  await cluster.pass(8000)
  return [cluster, a, b]
}

describe('the voicemail counts of a forgotten server', () => {
  // After two minutes, the tombstones have left the feed, and arrive through a Merkle diff.
  test.for([5000, 120_000])('return when a partition heals after %i ms', async (durationMs) => {
    const [cluster, a, b] = await startWithMessages()
    cluster.hub.partition([b.server.name])
    await cluster.pass(20_000)
    b.asterisk.setMailbox(lastMailbox, 3, 1)
    await cluster.pass(1000)
    await cluster.letRun(a.node.forget(b.server.name))
    await cluster.pass(durationMs)
    expect(a.node.list('mwi')).toEqual([])

    cluster.hub.heal()
    await cluster.pass(30_000)

    for (const { node, asterisk } of [a, b]) {
      expect(mailboxes.filter((mailbox) => !asterisk.hasMessageWaiting(mailbox))).toEqual([])
      expect(node.get('mwi', lastMailbox)).toEqual({ newMessages: 3, oldMessages: 1 })
    }
  })

  test('return as Asterisk has them now, when the node starts again', async () => {
    const [cluster, a, b] = await startWithMessages()
    await b.stopNode()
    await cluster.letRun(a.node.forget(b.server.name))
    b.asterisk.setMailbox(lastMailbox, 0, 3)
    await cluster.pass(120_000)

    await b.startNode()
    await cluster.pass(30_000)

    for (const { node, asterisk } of [a, b]) {
      expect(mailboxes.filter((mailbox) => !asterisk.hasMessageWaiting(mailbox))).toEqual([
        lastMailbox,
      ])
      expect(node.get('mwi', lastMailbox)).toEqual({ newMessages: 0, oldMessages: 3 })
    }
  })

  test('stay deleted if somebody has deleted the mailbox itself', async () => {
    const [cluster, a, b] = await startWithMessages()
    cluster.hub.partition([b.server.name])
    await cluster.pass(20_000)
    await a.node.unset('mwi', lastMailbox)
    await cluster.letRun(a.node.forget(b.server.name))

    cluster.hub.heal()
    await cluster.pass(30_000)

    expect(b.node.list('mwi').map(({ key }) => key)).toEqual(mailboxes.slice(0, -1))
  })
})

describe('a mailbox that a forgotten server has in common with another', () => {
  const lampsOf = (...sites: VirtualSite[]): boolean[] =>
    sites.map(({ asterisk }) => asterisk.hasMessageWaiting(lastMailbox))

  test.for([0, 1])('shows the %i messages of the replacement', async (newMessages) => {
    const [cluster, a, b] = await startWithMessages()
    b.killNode({ power: true })
    await cluster.pass(20_000)
    const [server] = await addServers(cluster, 1)
    await server.stop()
    const replacement = new VirtualSite(server)
    replacement.asterisk.spool.set(lastMailbox, { new: newMessages, old: 0 })
    await replacement.asterisk.start()
    await replacement.startNode()
    await cluster.pass(20_000)

    await cluster.letRun(a.node.forget(b.server.name))
    await cluster.pass(5000)

    expect(lampsOf(a, replacement)).toEqual(Array(2).fill(newMessages > 0))
  })

  test.for([
    ['shared', true],
    ['auto', true],
    ['separate', false],
  ] as const)('with %s storage, keeps its lamp: %s', async ([mailboxStorage, isLit]) => {
    const [cluster, a, b] = await startSitePair({}, { mailboxStorage })
    a.asterisk.setMailbox(lastMailbox, 0)
    await cluster.pass(1000)
    b.asterisk.setMailbox(lastMailbox, 1)
    await cluster.pass(8000)
    b.killNode({ power: true })
    await a.stopNode({ returns: true })
    await a.startNode()
    await cluster.pass(20_000)

    await cluster.letRun(a.node.forget(b.server.name))
    await cluster.pass(5000)
    expect(lampsOf(a)).toEqual([isLit])

    await b.startNode()
    await cluster.pass(20_000)
    expect(lampsOf(a, b)).toEqual([true, true])
  })
})
