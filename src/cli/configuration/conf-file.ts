/** Splits a configuration file in the style of Asterisk into sections and entries. */
import { unquoted } from '../../control/text-file.ts'

/** Something in the configuration that the user should correct. */
export interface Finding {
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
  readonly written: string
  /** Its number, from 1. */
  readonly line: number
  /** `FILE:LINE`, for messages. */
  readonly source: string
}

/** A block comment, an escaped semicolon, or a comment to the end of the line. */
const comments = /;--(?!-)[^]*?(?:--;|$)|\\;|;.*/g
const directive = /^#\s*(include|tryinclude|exec)\b/

/**
 * Reads a file in the format of Asterisk's configuration files, and adds lines that it does not
 * understand to `faults`. Unlike Asterisk it takes quotation marks and comments after `#` as people
 * mean them. No maintained package reads this format (`=>`, repeated keys, block comments) and
 * reports line numbers.
 */
export function readConf(file: string, text: string, faults: Finding[]): ConfEntry[] {
  const entries: ConfEntry[] = []
  let section: string | undefined
  // The line feeds of a block comment stay, so that later lines keep their numbers.
  const plain = text.replaceAll(comments, (comment) =>
    comment === '\\;' ? ';' : comment.replaceAll(/[^\n]/g, ''),
  )
  for (const [index, untrimmed] of plain.split('\n').entries()) {
    const line = untrimmed.trim()
    const source = `${file}:${index + 1}`
    const [, name] = /^\[([^\]]+)\]\s*(?:#.*)?$/.exec(line) ?? []
    const [, key, written = ''] = /^([^=[#][^=]*?)\s*=>?\s*(.*)$/.exec(line) ?? []
    if (name !== undefined) section = name.trim().toLowerCase()
    else if (key !== undefined && section !== undefined) {
      entries.push({
        section,
        key: key.toLowerCase().replaceAll('-', '_'),
        value: valueOf(written),
        written,
        line: index + 1,
        source,
      })
    } else if (line !== '' && (!line.startsWith('#') || directive.test(line))) {
      faults.push({ source, sentence: faultOf(line) })
    }
  }
  return entries
}

/** The value without quotation marks and comment. An extension such as `#72` can begin a value. */
function valueOf(written: string): string {
  const [, quoted] = /^(("|')[^"']*\2)\s*(?:#.*)?$/.exec(written) ?? []
  return unquoted(quoted ?? written.replace(/^#(?=\s|$).*|\s#.*/, ''))
}

function faultOf(line: string): string {
  const shown = `"${line.slice(0, 60)}"`
  if (directive.test(line)) {
    return 'Lampfield does not read #include and #exec: write everything into this file'
  }
  if (line.startsWith('[')) {
    return `${shown} is not a section: write [name] alone on its line, without a template`
  }
  if (line.includes('=')) return `${shown} belongs to no section: write [general] above it`
  return `${shown} is not a setting: write "name = value", or ";" in front of a comment`
}
