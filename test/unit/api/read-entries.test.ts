import { expect, test } from 'vitest'
import { collectEntries } from '../../../src/api/inspection/read-entries.ts'
import type { EntryView } from '../../../src/cluster/views.ts'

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
