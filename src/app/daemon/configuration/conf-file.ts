/**
 * Parses the syntax of the daemon's configuration file, which is modelled on Asterisk's: sections
 * of `key = value` lines. The values are interpreted in `settings.ts`.
 */
import { stripQuotes } from '../../../engine/model/text.ts'

/** An error or warning about the configuration, which the user should correct. */
export interface ConfigProblem {
  /**
   * Where the problem is, such as `/etc/lampfield/lampfield.conf:12`, `--peer` or `LAMPFIELD_PEER`.
   */
  readonly source: string
  /** A message that says what is wrong and how to fix it. */
  readonly sentence: string
}

/**
 * One `key = value` line of a configuration file. The section and key are lower-cased, and hyphens
 * in the key become underscores.
 */
export interface ConfEntry {
  readonly section: string
  readonly key: string
  /** The value, with any trailing comment and surrounding quotation marks removed. */
  readonly value: string
  /** The value as written, including quotation marks and any `#` comment, but no `;` comment. */
  readonly rawValue: string
  /** Line number of the entry, starting at 1. */
  readonly line: number
  /** Location of the entry as `FILE:LINE`, for use in messages. */
  readonly source: string
}

/** Matches a block comment, an escaped semicolon, or a comment that runs to the end of the line. */
const commentPattern = /;--(?!-)[^]*?(?:--;|$)|\\;|;.*/g
const directivePattern = /^#\s*(include|tryinclude|exec)\b/

/**
 * Parses text in Asterisk's configuration format, and appends a problem to `errors` for each
 * invalid line. Unlike Asterisk, this parser strips quotation marks and treats `#` as a comment,
 * because that is what people expect.
 *
 * The parser is hand-written because no maintained package both reads this format (`=>`, repeated
 * keys, block comments) and reports line numbers.
 */
export function parseConf(file: string, text: string, errors: ConfigProblem[]): ConfEntry[] {
  const entries: ConfEntry[] = []
  let section: string | undefined
  for (const [index, line] of linesWithoutComments(text).entries()) {
    const source = `${file}:${index + 1}`
    const sectionName = parseHeader(line)
    const [, key, rawValue = ''] = /^([^=[#][^=]*?)\s*=>?\s*(.*)$/.exec(line) ?? []
    if (sectionName !== undefined) section = sectionName
    else if (key !== undefined && section !== undefined) {
      entries.push({
        section,
        key: key.toLowerCase().replaceAll('-', '_'),
        value: parseValue(rawValue),
        rawValue,
        line: index + 1,
        source,
      })
    } else if (line !== '' && (!line.startsWith('#') || directivePattern.test(line))) {
      errors.push({ source, sentence: syntaxErrorMessage(line) })
    }
  }
  return entries
}

/** One line of a configuration file, with what an editor must know about it. */
export interface ConfLine {
  readonly text: string
  /** The lower-cased name of the section, if this line is its header. */
  readonly header: string | undefined
  /** Whether a block comment (`;-- … --;`) from an earlier line continues on this one. */
  readonly startsInComment: boolean
  /** Whether a block comment is still open at the end of this line. */
  readonly endsInComment: boolean
}

/** Splits a configuration file into lines, and classifies them as `parseConf` does. */
export function splitConfLines(text: string): ConfLine[] {
  // Find out for each newline whether it is inside a comment. The added newline reveals a comment
  // that is never closed.
  const commentOrNewline = new RegExp(`${commentPattern.source}|\n`, 'g')
  const isNewlineInComment = `${text}\n`
    .match(commentOrNewline)!
    .flatMap((token) => (token.match(/\n/g) ?? []).map(() => token !== '\n'))
  const codeLines = linesWithoutComments(text)
  return text.split('\n').map((line, index) => ({
    text: line,
    header: parseHeader(codeLines[index]!),
    startsInComment: isNewlineInComment[index - 1] === true,
    endsInComment: isNewlineInComment[index] === true,
  }))
}

function linesWithoutComments(text: string): string[] {
  // Preserve the newlines inside block comments, so that later line numbers stay correct.
  const withoutComments = text.replaceAll(commentPattern, (comment) =>
    comment === '\\;' ? ';' : comment.replaceAll(/[^\n]/g, ''),
  )
  return withoutComments.split('\n').map((line) => line.trim())
}

function parseHeader(line: string): string | undefined {
  const [, name] = /^\[([^\]]+)\]\s*(?:#.*)?$/.exec(line) ?? []
  return name?.trim().toLowerCase()
}

/**
 * Strips quotation marks and a trailing `#` comment from a value. A value such as `#72` is kept,
 * because phone extensions can begin with `#`. A leading `#` only starts a comment if it stands
 * alone.
 */
function parseValue(rawValue: string): string {
  const [, quoted] = /^(("|')[^"']*\2)\s*(?:#.*)?$/.exec(rawValue) ?? []
  return stripQuotes(quoted ?? rawValue.replace(/^#(?=\s|$).*|\s#.*/, ''))
}

function syntaxErrorMessage(line: string): string {
  const excerpt = `"${line.slice(0, 60)}"`
  if (directivePattern.test(line)) {
    return 'Lampfield does not read #include and #exec: write everything into this file'
  }
  if (line.startsWith('[')) {
    return `${excerpt} is not a section: write [name] alone on its line, without a template`
  }
  if (line.includes('=')) return `${excerpt} belongs to no section: write [general] above it`
  return `${excerpt} is not a setting: write "name = value", or start the line with ";" to make it a comment`
}
