/** Checks that a reader of the failure detector's README finds an example of every verdict. */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { read } from '../support/manual-pages.ts'

const folder = 'src/engine/membership/liveness'

const section = read(join(folder, 'README.md'))
  .split(/^## /m)
  .find((text) => text.startsWith('The verdict'))!
const rows = [...section.matchAll(/^\| (\d+) .*/gm)].map(([line, number]) => ({
  number,
  reasons: [...line.matchAll(/`([a-z-]+)`/g)].map(([, reason]) => reason!),
  transcripts: [...line.matchAll(/\]\((transcripts\/[^)]+)\)/g)].map(([, path]) => path!),
}))

test('the table of verdicts has every reason that the failure detector gives', () => {
  const source = read(join(folder, 'verdict.ts'))
  const reasons = [...source.matchAll(/reason: '([a-z-]+)'/g)].map(([, reason]) => reason!)

  expect(reasons).toContain('silent')
  expect(rows.flatMap((row) => row.reasons).toSorted()).toEqual(reasons.toSorted())
})

test.for(rows)('row $number links to transcripts that show it', ({ reasons, transcripts }) => {
  expect(transcripts).not.toEqual([])
  for (const path of transcripts) {
    const verdicts = read(join(folder, path)).matchAll(/^ *[\d.]+ .* considers .* \((.+)\)$/gm)
    expect(
      [...verdicts].map(([, reason]) => reason),
      path,
    ).toEqual(expect.arrayContaining(reasons))
  }
})
