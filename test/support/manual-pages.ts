/**
 * The Markdown files of this repository, and the examples in them, for the tests that run these
 * examples.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

export const root = join(import.meta.dirname, '../..')

/** The files with this ending in a folder and below it, from the root. */
export const filesIn = (folder: string, suffix: string): string[] =>
  readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith(suffix) && !name.startsWith('node_modules/'))
    .map((name) => join(folder, name))

export const read = (path: string): string => readFileSync(join(root, path), 'utf8')

/** `README.md`, or a page of the manual such as `install.md`. */
export const pagePathOf = (page: string): string =>
  page === 'README.md' ? page : join('src/manual', page)

/** The fenced blocks of a file, without the indentation of a list. */
export function codeBlocksOf(path: string): { language: string; text: string }[] {
  return [...read(path).matchAll(/^( *)```(\w*)\n([^]*?)^\1```/gm)].map(
    ([, indent, language, text]) => ({
      language: language!,
      text: text!.replaceAll(new RegExp(`^${indent}`, 'gm'), ''),
    }),
  )
}

/**
 * The first block of a page that contains these words. Write both arguments as plain strings in
 * single quotation marks: `unit/manual/manual.test.ts` looks for such calls, and fails for a block
 * that no test takes.
 */
export function example(page: string, needle: string): string {
  const block = codeBlocksOf(pagePathOf(page)).find(({ text }) => text.includes(needle))
  if (block === undefined) throw new Error(`${page} has no example with "${needle}"`)
  return block.text
}

/** The rows of the first table below a heading, without its header and without backticks. */
export function readTable(path: string, heading: string): string[][] {
  const [, section = ''] = read(path).split(`# ${heading}\n`)
  const [table] = /(^\|.*\n)+/m.exec(section) ?? []
  if (table === undefined) throw new Error(`${path} has no table below "${heading}"`)

  const [, , ...rows] = table.replaceAll('`', '').trim().split('\n')
  return rows.map((row) =>
    row
      .slice(1, -1)
      .trim()
      .split(/ *\| */),
  )
}
