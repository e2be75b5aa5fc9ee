import { describe, test } from 'vitest'
import { expectThroughout, until } from '../../support/wait.ts'
import { startServers } from '../../support/bridge/bridged-server.ts'

/** FreePBX publishes each mailbox under two names. */
const aliases = ['104@default', '104@device']

describe('a mailbox with two names', () => {
  test('keeps its MWI lamp off after the user has listened to the message', async (t) => {
    const [a, b] = await startServers(t, 2)
    const allHaveMwiState = (isWaiting: boolean) => (): boolean =>
      [a, b].every(({ asterisk }) =>
        aliases.every((name) => asterisk.hasMessageWaiting(name) === isWaiting),
      )
    const reportMessageCount = ({ asterisk }: typeof a, messages: number): void =>
      aliases.forEach((name) => asterisk.setMailbox(name, messages))
    reportMessageCount(a, 0)
    await until(() => aliases.every((name) => a.node.explain('mwi', name).entries.length === 1))
    reportMessageCount(b, 1)
    await until(allHaveMwiState(true))
    // The user listens to the message on the first server. That server reports 0 messages, the same
    // count as in its previous report.
    reportMessageCount(a, 0)
    await until(allHaveMwiState(false))
    await expectThroughout(1000, allHaveMwiState(false))
  })
})
