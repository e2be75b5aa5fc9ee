/** Tests, in virtual time, that the voicemail counts of a forgotten server return with it. */
import { describe, expect, test } from 'vitest'
import { startSitePair } from '../../support/bridge/site-pair.ts'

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
