/**
 * Reads and replaces generated sections in a Markdown file. Each section is delimited by `<!-- name
 * -->` and `<!-- /name -->`.
 */

const sectionPattern = (name: string): RegExp =>
  new RegExp(`<!-- ${name} -->\\n([^]*)<!-- /${name} -->`)

export function readSection(page: string, name: string): string | undefined {
  return sectionPattern(name).exec(page)?.[1]
}

/**
 * Returns the document with the named section replaced. A section that does not exist yet is
 * appended under a new heading.
 */
export function withSection(page: string, name: string, paragraphs: readonly string[]): string {
  const section = [`<!-- ${name} -->`, ...paragraphs, `<!-- /${name} -->`].join('\n\n')
  if (readSection(page, name) === undefined) return `${page}\n## ${name}\n\n${section}\n`
  return page.replace(sectionPattern(name), () => section)
}
