import { execFileSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { root } from '../support/manual-pages.ts'
import { documents, linksOf } from './documents.ts'

describe('the documentation', () => {
  test('the npm package has every file that its pages link to', () => {
    const listing = execFileSync('npm', ['pack', '--dry-run', '--json', '--ignore-scripts'], {
      cwd: root,
      encoding: 'utf8',
    })
    const [{ files }] = Object.values(JSON.parse(listing)) as [{ files: { path: string }[] }]
    const packed = files.map(({ path }) => path)
    const links = documents.filter((path) => packed.includes(path)).flatMap(linksOf)
    expect(packed).toContain('README.md')
    expect(links.filter(({ target }) => !packed.includes(target)).map(({ link }) => link)).toEqual(
      [],
    )
  })
})
