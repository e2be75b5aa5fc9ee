/** Tests the warning about a reducer whose result hides its changes. */
import { defineChannel, type Entries } from 'lampfield'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { startVirtualCluster } from '../../support/virtual-cluster.ts'

const isName = (value: unknown): value is string => typeof value === 'string'

/** Lets two servers write to a channel, and returns the warnings of the process. */
async function warningsOf(name: string, combine: (names: string[]) => unknown): Promise<unknown[]> {
  const emitWarning = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => emitWarning.mockRestore())
  const reduce = (entries: Entries<string>): unknown => combine(entries.map(({ value }) => value))
  const room = defineChannel({ name, value: isName, reducer: { name: 'members', reduce } })
  const [cluster, a, b] = await startVirtualCluster(2, { channels: [room] })

  await a.node.set(room, 'lobby', 'ann')
  for (const user of ['bob', 'bob', 'carl']) await b.node.set(room, 'lobby', user)
  await cluster.pass(100)
  return emitWarning.mock.calls.map(([message]) => message)
}

class Room {
  constructor(readonly names: string[]) {}
}

describe('the result of a reducer', () => {
  test.each<[channel: string, type: string, combine: (names: string[]) => unknown]>([
    ['set', 'Set', (names) => new Set(names)],
    ['map', 'Map', (names) => new Map(names.entries())],
    ['async', 'Promise', async (names) => names],
    ['nested', 'Set', (names) => [{ users: new Set(names) }]],
    ['later', 'Set', (names) => (names.length > 1 ? new Set(names) : names)],
  ])('in the channel %s causes one warning about its %s', async (channel, type, combine) => {
    expect(await warningsOf(channel, combine)).toEqual([
      expect.stringMatching(`channel ${channel} returns data of type ${type}, .* plain objects`),
    ])
  })

  test('causes no warning if JSON shows its changes', async () => {
    const warnings = await warningsOf('visible', (names) => ({
      empty: [{}, [], null, Object.create(null), new Uint8Array()],
      constant: [/a/, new Error('no room')],
      since: new Date(names.length),
      room: new Room(names),
    }))

    expect(warnings).toEqual([])
  })
})
