import { expect, test } from 'vitest'
import { collectEntries } from '../../../src/app/api/inspection/read-entries.ts'
import { stringifyInTurns } from '../../../src/app/api/inspection/turns.ts'
import type { EntryView } from '../../../src/engine/model/views.ts'

const entryOf = (key: string, name: string): EntryView => ({
  key,
  name,
  entity: `entity of ${name}`,
  value: 'INUSE',
  time: 0,
  status: 'alive',
  counted: true,
})

test('a long listing lets other work run, and lists an entry that moves meanwhile once', async () => {
  const entries = Array.from({ length: 6000 }, (_, index) => entryOf(`PJSIP/${index}`, 'pbx1'))
  const moved = entryOf('PJSIP/0', 'pbx1')
  const ofOtherServer = entryOf('PJSIP/0', 'pbx2')
  setImmediate(() => entries.push(moved, ofOtherServer))

  const listing = await collectEntries(entries)

  expect(listing).toHaveLength(6001)
  expect(listing.at(-1)).toBe(ofOtherServer)
})

test('a listing has the entries of both a server and its clone', async () => {
  const active = entryOf('PJSIP/0', 'pbx1')
  const clone = { ...active, value: 'RINGING', counted: false }

  expect(await collectEntries([active, clone])).toEqual([active, clone])
})

test.for([0, 1, 5000, 10_001])(
  'a listing of %d items is the same JSON in turns',
  async (length) => {
    const items = Array.from({ length }, (_, index) => ({ key: `"${index}"` }))
    expect(await stringifyInTurns(items)).toBe(JSON.stringify(items))
  },
)
