/** Checks that the table of workarounds in src/engine/libp2p/README.md matches the code. */
import { join, relative } from 'node:path'
import { describe, expect, test } from 'vitest'
import { filesIn, read } from '../support/manual-pages.ts'

const folder = 'src/engine/libp2p'
const page = read(join(folder, 'README.md'))
const rows = page
  .split('\n')
  .filter((line) => line.startsWith('| `'))
  .map((line) => {
    const [, where = '', , failingTest = ''] = line.split(/ *\| */)
    return { where, failingTest }
  })

/**
 * Returns whether the test named in a table cell exists. A cell holds a link reference to the test
 * file and part of the test's title, such as `[network] "answers a ping"`.
 */
function testExists(cell: string): boolean {
  const [, label, title = ''] = /^\[([\w-]+)\] "(.+)"/.exec(cell) ?? []
  const [, path] = new RegExp(`^\\[${label}\\]: (.+)`, 'm').exec(page) ?? []
  if (path === undefined) return false

  // The title of a parameterised test follows its table of cases, or is a key in that table.
  const titles =
    read(join(folder, path)).match(/(?<=^ *(?:test\(|fullTest\(|it\(|\]\)\()?')[^']+/gm) ?? []
  return titles.some((candidate) => candidate.includes(title))
}

describe('the table of libp2p workarounds', () => {
  test('names only tests that exist', () => {
    const named = rows.map(({ failingTest }) => failingTest).filter((cell) => cell !== 'none')

    expect(named.filter((cell) => !testExists(cell))).toEqual([])
  })

  test('lists exactly the files that have a Workaround comment or are in workarounds/', () => {
    const listed = rows.flatMap(({ where }) => where.match(/[\w/-]+\.ts/g) ?? [])
    const files = filesIn(folder, '.ts')
      .filter((path) => path.includes('/workarounds/') || read(path).includes('Workaround:'))
      .map((path) => relative(folder, path))

    expect(new Set(listed)).toEqual(new Set(files))
  })
})
