/** Checks the table "Kinds of channel" in library.md. */
import { defineChannel, isFiniteNumber } from 'lampfield'
import { describe, expect, test } from 'vitest'
import { startClusterWithShortcuts } from '../support/virtual-cluster.ts'

const older = 1
const newer = 2

describe.for([
  { kind: 'default', afterStop: older, afterRestart: undefined, afterUnset: newer },
  { kind: 'lasting', afterStop: newer, afterRestart: newer, afterUnset: undefined },
  { kind: 'persistent', afterStop: older, afterRestart: older, afterUnset: newer },
  { kind: 'lasting, unsaved', afterStop: newer, afterRestart: undefined, afterUnset: undefined },
])('a $kind channel behaves as the manual says', ({ kind, ...expected }) => {
  const channel = defineChannel({
    name: 'limits',
    value: isFiniteNumber,
    lasting: kind.includes('lasting'),
    ...(kind === 'persistent' && { persistent: true }),
    ...(kind.includes('unsaved') && { persistent: false }),
  })

  async function writeOnTwoServers() {
    const [cluster, writer, other] = await startClusterWithShortcuts(2, { channels: [channel] })
    await other.node.set(channel, 'key', older)
    await cluster.letRun(other.node.settled())
    await writer.node.set(channel, 'key', newer)
    await cluster.letRun(writer.node.settled())
    return { cluster, writer, other }
  }

  test('when the writer stops, and when the last server restarts', async () => {
    const { cluster, writer, other } = await writeOnTwoServers()
    await writer.stop()
    await cluster.settle()
    expect(other.node.get(channel, 'key')).toBe(expected.afterStop)

    await other.stop()
    await other.start()
    expect(other.node.get(channel, 'key')).toBe(expected.afterRestart)
  })

  test('when another server calls unset', async () => {
    const { cluster, writer, other } = await writeOnTwoServers()
    await other.node.unset(channel, 'key')
    await cluster.letRun(other.node.settled())
    expect(writer.node.get(channel, 'key')).toBe(expected.afterUnset)
  })
})
