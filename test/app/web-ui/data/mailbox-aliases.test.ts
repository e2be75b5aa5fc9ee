import { expect, test } from 'vitest'
import { mergeAliases } from '../../../../src/app/web-ui/data/mailbox-aliases.ts'

test.for<[Record<string, [number, number]>, string[]]>([
  [{ '12@default': [1, 2], '12@device': [1, 2] }, ['12@default 12@device']],
  [{ '12@device': [1, 2], '12@sales': [1, 2] }, ['12@sales 12@device']],
  [{ '12@default': [1, 2], '12@device': [0, 2] }, ['12@default', '12@device']],
  [{ '12@default': [1, 2], '12@device': [1, 0] }, ['12@default', '12@device']],
  [{ '12@device': [1, 2], '120@default': [1, 2] }, ['12@device', '120@default']],
  [{ '12@default': [1, 2], '12@sales': [1, 2] }, ['12@default', '12@sales']],
  [
    { '12@a': [1, 2], '12@default': [0, 0], '12@device': [1, 2] },
    ['12@a', '12@default', '12@device'],
  ],
])('the mailboxes %j are listed as %j', ([counts, expected]) => {
  const mailboxes = Object.entries(counts).map(([key, [newMessages, oldMessages]]) => ({
    key,
    value: { newMessages, oldMessages },
  }))
  const rows = mergeAliases(mailboxes).map((row) =>
    [row, ...row.aliases].map(({ key }) => key).join(' '),
  )
  expect(rows).toEqual(expected)
})
