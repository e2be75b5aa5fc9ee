/** The Markdown files of the repository, and their links. */
import { dirname, join } from 'node:path'
import { filesIn, read } from '../support/manual-pages.ts'

export const documents: string[] = [
  'README.md',
  ...['src', 'test', 'bench', '.github'].flatMap((folder) => filesIn(folder, '.md')),
]
export const proseOf = (path: string): string => read(path).replaceAll(/```[^]*?```/g, '')

export const linksOf = (
  path: string,
): { link: string; target: string; anchor: string | undefined }[] =>
  [
    ...proseOf(path)
      .replaceAll(/`[^`]*`/g, '')
      .matchAll(/\]\((?!https?:)([^)#]*)(?:#([^)]+))?\)/g),
  ].map(([link, file, anchor]) => ({
    link: `${path}: ${link}`,
    target: file === '' ? path : join(dirname(path), file!),
    anchor,
  }))
