import { describe, expect, test, type TestContext } from 'vitest'
import { expectThroughout, sleep, until } from '../../support/wait.ts'
import { startServers, type BridgedServer } from '../../support/bridge/bridged-server.ts'

const testMailbox = '100@default'

/**
 * Starts `count` servers that all have the mailbox in `voicemail.conf`. Only the first server has
 * waiting messages; the others have an empty spool.
 */
async function startWithWaitingMessage(test: TestContext, count: number): Promise<BridgedServer[]> {
  const servers = await startServers(test, count)
  const [first = expect.unreachable(), ...others] = servers
  for (const { asterisk } of others) {
    for (const mailbox of [testMailbox, '101@default']) asterisk.setMailbox(mailbox, 0)
  }
  await until(() => first.node.explain('mwi', testMailbox).entries.length === others.length)
  first.asterisk.setMailbox(testMailbox, 2)
  await until(() => servers.every(({ asterisk }) => asterisk.hasMessageWaiting(testMailbox)))
  return servers
}

describe.concurrent('message waiting', () => {
  test('the MWI lamp stays on whichever server restarts or reloads its voicemail', async (t) => {
    const servers = await startWithWaitingMessage(t, 3)
    const areLampsOn = (): boolean =>
      servers.every(({ asterisk }) => asterisk.hasMessageWaiting(testMailbox))
    for (const serverIndex of [2, 0, 1]) {
      const { asterisk } = servers[serverIndex]!
      asterisk.kill()
      await asterisk.start(200)
      await until(areLampsOn)
      await expectThroughout(500, areLampsOn)
    }
    servers[1]!.asterisk.reloadVoicemail()
    await sleep(500)
    await expectThroughout(500, areLampsOn)
    for (const serverIndex of [1, 2, 0]) {
      await servers[serverIndex]!.stopNode()
      await expectThroughout(500, areLampsOn)
      await servers[serverIndex]!.startNode()
      await expectThroughout(1500, areLampsOn)
    }
  })

  test('a voicemail server can publish only mailboxes', async (t) => {
    const [voicemailServer, phoneServer] = await startServers(t, 2)
    await voicemailServer.stopNode()
    await voicemailServer.startNode({ channels: [{ channel: 'mwi', subscribe: false }] })
    await sleep(1000)
    voicemailServer.asterisk.set('Custom:a', 'INUSE')
    voicemailServer.asterisk.setMailbox(testMailbox, 1)
    await until(() => phoneServer.asterisk.hasMessageWaiting(testMailbox))
    expect(phoneServer.asterisk.receivedStates).toEqual([`${testMailbox} 1/0`])
  })

  test('a node can stop while Asterisk reloads its voicemail', async (t) => {
    const [a] = await startServers(t, 1)
    for (const mailbox of [testMailbox, '101@default']) a.asterisk.setMailbox(mailbox, 1)
    await until(() => a.node.list('mwi').length === 2)
    a.asterisk.reloadVoicemail()
    await sleep(50)
    await a.stopNode()
    // Leave time for a leftover timer to throw after the stop. Vitest would report that as an
    // unhandled error.
    await sleep(500)
  })
})
