import { describe, test } from 'vitest'
import { during, until } from '../../support/wait.ts'
import { startServers } from '../../support/bridge/site.ts'

/** FreePBX publishes each mailbox under two names. */
const names = ['104@default', '104@device']

describe('a mailbox with two names', () => {
  test('keeps its MWI lamp off after its message was heard', async (t) => {
    const [a, b] = await startServers(t, 2)
    const have = (isWaiting: boolean) => (): boolean =>
      [a, b].every(({ asterisk }) => names.every((name) => asterisk.isWaiting(name) === isWaiting))
    const report = ({ asterisk }: typeof a, messages: number): void =>
      names.forEach((name) => asterisk.setMailbox(name, messages))
    report(a, 0)
    await until(() => names.every((name) => a.node.explain('mwi', name).entries.length === 1))
    report(b, 1)
    await until(have(true))
    // The message was heard on the first server, which had none before either.
    report(a, 0)
    await until(have(false))
    await during(1000, have(false))
  })
})
