/** Tests, in virtual time, how a node paces a backlog of mailbox counts for its Asterisk. */
import { describe, expect, test } from 'vitest'
import { startSitePair } from '../../support/bridge/site-pair.ts'
import type { VirtualSite } from '../../support/bridge/virtual-site.ts'

const mailboxes = Array.from({ length: 400 }, (_, index) => `${1000 + index}@default`)

function leaveMessages({ node }: VirtualSite): void {
  for (const mailbox of mailboxes) void node.set('mwi', mailbox, { newMessages: 1, oldMessages: 0 })
}

const litMailboxesOf = ({ asterisk }: VirtualSite): string[] =>
  mailboxes.filter((mailbox) => asterisk.hasMessageWaiting(mailbox))

describe('a backlog of mailboxes', () => {
  test('reaches Asterisk at about 140 a second after the first 100, and is no fault', async () => {
    const [cluster, a, b] = await startSitePair()

    leaveMessages(a)
    await cluster.waitFor(() => litMailboxesOf(b).length > 0)
    await cluster.pass(1000)
    expect(litMailboxesOf(b).length).toBeGreaterThan(235)
    expect(litMailboxesOf(b).length).toBeLessThanOrEqual(244)
    expect(b.bridge!.status()).toMatchObject({ link: 'in step', problems: [] })

    await cluster.pass(1200)
    expect(litMailboxesOf(b)).toEqual(mailboxes)
    expect(b.asterisk.receivedStates).toHaveLength(mailboxes.length)
  })

  test('delays neither device states nor a new message', async () => {
    const [cluster, a, b] = await startSitePair()
    leaveMessages(a)
    await cluster.pass(500)
    const waiting = mailboxes.findLast((mailbox) => !b.asterisk.hasMessageWaiting(mailbox))!

    a.asterisk.setMailbox('100@default', 1)
    a.asterisk.setMailbox(waiting, 2)
    for (const mailbox of mailboxes) void a.node.set('device_state', `Custom:${mailbox}`, 'INUSE')
    await cluster.pass(100)
    expect(b.asterisk.hasMessageWaiting('100@default')).toBe(true)
    expect(b.asterisk.mailboxes.get(waiting)?.new).toBe(2)

    await cluster.pass(400)
    expect(b.asterisk.remoteStates.size).toBe(mailboxes.length)
    expect(litMailboxesOf(b).length).toBeLessThan(mailboxes.length)
  })

  test('never overwrites a count that Asterisk has reported meanwhile', async () => {
    const [cluster, a, b] = await startSitePair()
    leaveMessages(a)
    await cluster.pass(500)
    const waiting = mailboxes.find((mailbox) => !b.asterisk.hasMessageWaiting(mailbox))!

    b.asterisk.setMailbox(waiting, 0, 1)
    await cluster.pass(2000)

    expect(b.asterisk.receivedStates).not.toContain(`${waiting} 1/0`)
    expect(b.asterisk.mailboxes.get(waiting)).toMatchObject({ new: 0, old: 1 })
  })

  test('of deletions turns off every lamp, although a catch-up interrupts it', async () => {
    const [cluster, a, b] = await startSitePair()
    leaveMessages(a)
    await cluster.pass(2500)

    for (const mailbox of mailboxes) void a.node.unset('mwi', mailbox)
    await cluster.pass(500)
    expect(litMailboxesOf(b)).not.toEqual([])
    b.asterisk.failsToSend = ({ uniqueid }) => uniqueid === '100@default'
    b.asterisk.setMailbox('100@default', 1)
    b.asterisk.failsToSend = () => false
    b.asterisk.setMailbox('101@default', 1)
    await cluster.pass(2500)

    expect(b.asterisk.refreshes['asterisk-mwi']).toBe(1)
    expect(litMailboxesOf(b)).toEqual([])
  })

  test('is not sent again when a lost report is repaired', async () => {
    const [cluster, a, b] = await startSitePair()
    leaveMessages(a)
    await cluster.pass(2500)
    b.asterisk.receivedStates.length = 0

    b.asterisk.failsToSend = () => true
    b.asterisk.setMailbox('100@default', 1)
    b.asterisk.failsToSend = () => false
    b.asterisk.setMailbox('101@default', 1)
    await cluster.pass(1000)

    expect(a.asterisk.hasMessageWaiting('100@default')).toBe(true)
    expect(b.asterisk.receivedStates).toEqual([])
  })

  test.each(['Asterisk', 'the server'])('lights lamps first when %s restarts', async (what) => {
    const [cluster, a, b] = await startSitePair()
    const lit = mailboxes.filter((_, index) => index % 100 === 10)
    for (const mailbox of mailboxes) {
      void a.node.set('mwi', mailbox, {
        newMessages: Number(lit.includes(mailbox)),
        oldMessages: 2,
      })
    }
    await cluster.pass(3000)

    b.asterisk.kill()
    if (what === 'the server') await b.stopNode()
    b.asterisk.receivedStates.length = 0
    await b.asterisk.start()
    if (what === 'the server') await b.startNode()
    await cluster.waitFor(() => b.asterisk.receivedStates.length >= 20, 10_000)

    expect(litMailboxesOf(b)).toEqual(lit)
    await cluster.waitFor(() => b.asterisk.receivedStates.length === mailboxes.length, 10_000)
  })

  test('of lamps is not overtaken by empty mailboxes that are queued later', async () => {
    const [cluster, a, b] = await startSitePair()
    leaveMessages(a)
    await cluster.pass(500)

    for (const mailbox of mailboxes) {
      void a.node.set('mwi', `empty-${mailbox}`, { newMessages: 0, oldMessages: 0 })
    }
    await cluster.waitFor(() => b.asterisk.receivedStates.length >= mailboxes.length)

    expect(litMailboxesOf(b)).toEqual(mailboxes)
  })
})

describe('the lamps of deleted mailboxes', () => {
  async function startWithLitLamps(): ReturnType<typeof startSitePair> {
    const [cluster, a, b] = await startSitePair()
    leaveMessages(a)
    await cluster.waitFor(() => litMailboxesOf(b).length === mailboxes.length, 5000)
    return [cluster, a, b]
  }

  function deleteMailboxes({ node }: VirtualSite): void {
    for (const mailbox of mailboxes) void node.unset('mwi', mailbox)
  }

  test.each(['restarts', 'crashes'])('go off if the node %s while it clears them', async (what) => {
    const [cluster, a, b] = await startWithLitLamps()
    deleteMailboxes(a)
    await cluster.pass(500)

    if (what === 'crashes') b.killNode()
    else await b.stopNode({ returns: true })
    expect(litMailboxesOf(b)).not.toEqual([])
    await b.startNode()
    await cluster.pass(10_000)

    expect(litMailboxesOf(b)).toEqual([])
  })

  test('go off if the node was down, and syncs before Asterisk responds', async () => {
    const [cluster, a, b] = await startWithLitLamps()
    await b.stopNode()
    deleteMailboxes(a)

    b.asterisk.isOverloaded = true
    await b.startNode()
    await cluster.waitFor(() => b.node.list('mwi').length === 0)
    b.asterisk.isOverloaded = false
    await cluster.pass(10_000)

    expect(litMailboxesOf(b)).toEqual([])
  })

  test('go off if the deletion arrives after the bridge has stopped, before its node', async () => {
    const [cluster, a, b] = await startWithLitLamps()
    await cluster.letRun(b.bridge!.stop({ returns: true }))
    deleteMailboxes(a)
    await cluster.waitFor(() => b.node.list('mwi').length === 0)

    await b.server.stop()
    await b.startNode()
    await cluster.pass(10_000)

    expect(litMailboxesOf(b)).toEqual([])
  })

  test('stay on if the mailboxes are only unknown to a node that has lost its store', async () => {
    const [cluster, , b] = await startWithLitLamps()
    await b.stopNode()
    b.server.disk.clear()
    cluster.hub.partition([b.server.name])

    await b.startNode()
    await cluster.pass(20_000)

    expect(litMailboxesOf(b)).toEqual(mailboxes)
  })

  test('stay on if Asterisk itself reports messages in shared storage', async () => {
    const [cluster, a, b] = await startSitePair(undefined, { mailboxStorage: 'shared' })
    a.asterisk.setMailbox('100@default', 2)
    await cluster.pass(8000)
    for (const { asterisk } of [a, b]) asterisk.kill()
    await cluster.pass(8000)
    await a.node.unset('mwi', '100@default')

    b.asterisk.spool.set('100@default', { new: 2, old: 0 })
    await b.asterisk.start()
    await cluster.pass(20_000)

    expect(b.asterisk.hasMessageWaiting('100@default')).toBe(true)
  })

  test('are cleared once, and not again at the next start', async () => {
    const [cluster, a, b] = await startWithLitLamps()
    deleteMailboxes(a)
    await cluster.pass(4000)
    b.asterisk.receivedStates.length = 0

    await b.stopNode()
    await b.startNode()
    await cluster.pass(10_000)

    expect(b.asterisk.receivedStates).toEqual([])
  })
})
