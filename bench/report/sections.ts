/** The generated sections of a Markdown page, each between `<!-- name -->` and `<!-- /name -->`. */

const sectionPattern = (name: string): RegExp =>
  new RegExp(`<!-- ${name} -->\\n([^]*)<!-- /${name} -->`)

export function readSection(page: string, name: string): string | undefined {
  return sectionPattern(name).exec(page)?.[1]
}

/** A section that the page lacks is appended under its own heading. */
export function withSection(page: string, name: string, paragraphs: readonly string[]): string {
  const section = [`<!-- ${name} -->`, ...paragraphs, `<!-- /${name} -->`].join('\n\n')
  if (readSection(page, name) === undefined) return `${page}\n## ${name}\n\n${section}\n`
  return page.replace(sectionPattern(name), () => section)
}
