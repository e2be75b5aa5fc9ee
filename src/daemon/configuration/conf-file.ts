/** Splits a configuration file in the style of Asterisk into sections and entries. */
import { stripQuotes } from '../../user-io/text-file.ts'

/** Something in the configuration that the user should correct. */
export interface ConfigProblem {
  /** Where it is: `/etc/lampfield/lampfield.conf:12`, `--peer` or `LAMPFIELD_PEER`. */
  readonly source: string
  /** What is wrong, and what would be right. */
  readonly sentence: string
}

/** One `key = value` of a configuration file. Section and key are in lower case. */
export interface ConfEntry {
  readonly section: string
  readonly key: string
  /** Without comment and quotation marks. */
  readonly value: string
  /** The value as it is written, without a comment after a semicolon. */
  readonly rawValue: string
  /** Its number, from 1. */
  readonly line: number
  /** `FILE:LINE`, for messages. */
  readonly source: string
}

/** A block comment, an escaped semicolon, or a comment to the end of the line. */
const commentPattern = /;--(?!-)[^]*?(?:--;|$)|\\;|;.*/g
const directivePattern = /^#\s*(include|tryinclude|exec)\b/

/**
 * Reads a file in the format of Asterisk's configuration files, and adds lines that it does not
 * understand to `faults`. Unlike Asterisk it takes quotation marks and comments after `#` as people
 * mean them. No maintained package reads this format (`=>`, repeated keys, block comments) and
 * reports line numbers.
 */
export function parseConf(file: string, text: string, errors: ConfigProblem[]): ConfEntry[] {
  const entries: ConfEntry[] = []
  let section: string | undefined
  // The line feeds of a block comment stay, so that later lines keep their numbers.
  const withoutComments = text.replaceAll(commentPattern, (comment) =>
    comment === '\\;' ? ';' : comment.replaceAll(/[^\n]/g, ''),
  )
  for (const [index, untrimmed] of withoutComments.split('\n').entries()) {
    const line = untrimmed.trim()
    const source = `${file}:${index + 1}`
    const [, sectionName] = /^\[([^\]]+)\]\s*(?:#.*)?$/.exec(line) ?? []
    const [, key, rawValue = ''] = /^([^=[#][^=]*?)\s*=>?\s*(.*)$/.exec(line) ?? []
    if (sectionName !== undefined) section = sectionName.trim().toLowerCase()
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

/** The value without quotation marks and comment. An extension such as `#72` can begin a value. */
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
  return `${excerpt} is not a setting: write "name = value", or ";" in front of a comment`
}
