/** Only the full level runs the mutants, so this reports sooner that a change has outdated one. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { read, root } from '../../support/manual-pages.ts'
import { mutantsByKind } from './mutants.ts'
import { compilePattern } from './pattern.ts'

describe('each mutant', () => {
  test('replaces code that is in the source', () => {
    const source = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' })
      .filter((path) => path.endsWith('.ts'))
      .map((path) => read(join('src', path)))
      .join('\n')

    const mutants = Object.values(mutantsByKind).flat()
    expect(mutants.filter(({ find }) => !compilePattern(find).test(source))).toEqual([])
  })
})
