import { expect, test } from 'vitest'
import { filesIn, read } from './manual-pages.ts'

// npm prints warnings about the user's `.npmrc`, and any output fails `npm test`.
test('no quick test starts npm or npx', () => {
  const quickFiles = filesIn('test', '.test.ts').filter((path) => !/\.(slow|system)\./.test(path))
  const startsNpm = (path: string): boolean =>
    /\b(exec|spawn)\w*\)?\(\s*['`]np[mx]\b/.test(read(path))

  expect(quickFiles).not.toEqual([])
  expect(quickFiles.filter(startsNpm)).toEqual([])
})
