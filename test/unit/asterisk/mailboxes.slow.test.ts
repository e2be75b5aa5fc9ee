import { describe, expect, test, type TestContext } from 'vitest'
import { during, pass, until } from '../../support/wait.ts'
import { startServers, type Server } from '../../support/bridge/site.ts'

const box = '100@default'

/**
 * A message waits on the first server. All have the mailbox in their `voicemail.conf`, and the
 * others have an empty spool.
 */
async function waiting(test: TestContext, count: number): Promise<Server[]> {
  const servers = await startServers(test, count)
  const [first, ...others] = servers as [Server, ...Server[]]
  for (const { asterisk } of others) {
    for (const mailbox of [box, '101@default']) asterisk.setMailbox(mailbox, 0)
  }
  await until(() => first.node.explain('mwi', box).entries.length === others.length)
  first.asterisk.setMailbox(box, 2)
  await until(() => servers.every(({ asterisk }) => asterisk.isWaiting(box)))
  return servers
}

describe.concurrent('message waiting', () => {
  test('the MWI lamp stays on whichever server restarts or reloads its voicemail', async (t) => {
    const servers = await waiting(t, 3)
    const areOn = (): boolean => servers.every(({ asterisk }) => asterisk.isWaiting(box))
    for (const server of [2, 0, 1]) {
      const { asterisk } = servers[server]!
      asterisk.kill()
      await asterisk.start(200)
      await until(areOn)
      await during(500, areOn)
    }
    servers[1]!.asterisk.reloadVoicemail()
    await pass(500)
    await during(500, areOn)
    for (const server of [1, 2, 0]) {
      await servers[server]!.stopNode()
      await during(500, areOn)
      await servers[server]!.startNode()
      await during(1500, areOn)
    }
  })

  test('a voicemail server can publish only mailboxes', async (t) => {
    const [mail, phones] = await startServers(t, 2)
    await mail.stopNode()
    await mail.startNode({ channels: [{ channel: 'mwi', subscribe: false }] })
    await pass(1000)
    mail.asterisk.set('Custom:a', 'INUSE')
    mail.asterisk.setMailbox(box, 1)
    await until(() => phones.asterisk.isWaiting(box))
    expect(phones.asterisk.heard).toEqual([`${box} 1/0`])
  })

  test('a node can stop while Asterisk reloads its voicemail', async (t) => {
    const [a] = await startServers(t, 1)
    for (const mailbox of [box, '101@default']) a.asterisk.setMailbox(mailbox, 1)
    await until(() => a.node.list('mwi').length === 2)
    a.asterisk.reloadVoicemail()
    await pass(50)
    await a.stopNode()
    // An error after the end would fail the run.
    await pass(500)
  })
})
