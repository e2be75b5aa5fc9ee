/** Formats the blocks of a generated reference page. */

export const formatPage = (title: string, ...blocks: string[]): string =>
  `${[`# ${title}`, '<!-- "npm run manual" writes this page from the source. -->', ...blocks].filter((part) => part !== '').join('\n\n')}\n`

export const wrap = (text: string, prefix = '', indent = ' '.repeat(prefix.length)): string =>
  prefix +
  text
    .replaceAll(/\s+/g, ' ')
    .trim()
    // Never break before one of these characters, because Markdown would read the new line as a
    // list, quotation, table or heading.
    .replaceAll(
      new RegExp(`(.{1,${120 - indent.length}})(?: (?![-+*>|#])|$)`, 'g'),
      `$1\n${indent}`,
    )
    .trimEnd()

/** Escapes `*` and `<` outside code spans, so that Markdown shows a help text literally. */
export const escapeMarkdown = (text = ''): string =>
  text.replaceAll(/`[^`]*`|[*<]/g, (match) => (match.length > 1 ? match : `\\${match}`))
export const inlineCode = (text: string): string =>
  text.includes('`') ? `\`\` ${text} \`\`` : `\`${text}\``

export const formatTable = (head: string[], body: string[][]): string =>
  body.length === 0
    ? ''
    : [head, head.map(() => '---'), ...body]
        .map((cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`)
        .join('\n')

export const formatList = (items: string[]): string =>
  items.map((item) => wrap(item, '- ')).join('\n')
