/**
 * Reads a configuration file as Asterisk will at its next start: with includes, wildcards,
 * templates and comments. A running Asterisk cannot tell this, because it keeps its old objects
 * when a file is wrong.
 */
import { join, resolve } from 'node:path'
import type { Draft } from '../../files/draft.ts'

export type FileReader = Pick<Draft, 'read' | 'list'>

export interface Place {
  readonly file: string
  /** From 1. */
  readonly line: number
}

export interface Variable {
  /** In lower case. */
  readonly name: string
  /** The name as it is written. */
  readonly written: string
  readonly value: string
  readonly place: Place
}

export interface Section {
  readonly name: string
  /** Its header. */
  readonly place: Place
  /** Its last line. */
  end: Place
  /** With those of its templates. */
  readonly variables: Variable[]
}

export interface AsteriskConf {
  /** Without templates. */
  readonly sections: readonly Section[]
  /** Each file as often as it is read. */
  readonly files: readonly string[]
  /** Why Asterisk rejects all of it. */
  readonly faults: readonly string[]
  /** False if a program adds sections, with `#exec`. */
  readonly isComplete: boolean
}

export const placeText = ({ file, line }: Place): string => `${file}:${line}`

/** The last line with a name wins. */
export const variableOf = ({ variables }: Section, name: string): Variable | undefined =>
  variables.findLast((variable) => variable.name === name)

export const sectionsOfType = ({ sections }: AsteriskConf, type: string): Section[] =>
  sections.filter((section) => variableOf(section, 'type')?.value === type)

/** The lines of all sections with this name. */
export const variablesIn = ({ sections }: AsteriskConf, name: string): Variable[] =>
  sections
    .filter((section) => section.name.toLowerCase() === name)
    .flatMap(({ variables }) => variables)

export const settingOf = (conf: AsteriskConf, section: string, name: string): string | undefined =>
  variablesIn(conf, section).findLast((variable) => variable.name === name)?.value

export const isTrue = (value = ''): boolean => /^(yes|true|y|t|1|on)$/i.test(value)

/** A file that does not exist has no sections. */
export function readAsteriskConf(
  reader: FileReader,
  directory: string,
  name: string,
): AsteriskConf {
  const parser = new ConfParser(reader, directory)
  const file = join(directory, name)
  if (reader.read(file) !== undefined) parser.parseFile(file)
  return parser.result()
}

const syntax = {
  header: /^\[([^\]]*)\](?:\(([^)]*)\))?/,
  directive: /^#(\S+)\s+["<]?(.*?)[">]?$/,
  variable: /^([^#[][^=]*?)\s*=>?\s*(.*)$/s,
}

class ConfParser {
  readonly #sections: Section[] = []
  /** By their name in lower case. */
  readonly #sectionsByName = new Map<string, Section[]>()
  readonly #templates = new Set<Section>()
  readonly #files: string[] = []
  /** The file that is being parsed, and those that include it. */
  readonly #includeStack: string[] = []
  readonly #faults: string[] = []
  #isComplete = true

  constructor(
    readonly reader: FileReader,
    readonly directory: string,
  ) {}

  result(): AsteriskConf {
    return {
      sections: this.#sections.filter((section) => !this.#templates.has(section)),
      files: this.#files,
      faults: this.#faults,
      isComplete: this.#isComplete,
    }
  }

  parseFile(file: string): void {
    this.#files.push(file)
    this.#includeStack.push(file)

    let section = this.#sections.at(-1)
    for (const [index, line] of withoutComments(this.reader.read(file) ?? '').entries()) {
      const place = { file, line: index + 1 }
      if (line.startsWith('[')) section = this.#parseHeader(line, place) ?? section
      else if (line.startsWith('#')) this.#parseDirective(line, place)
      else this.#parseVariable(line, place, section)
    }
    this.#includeStack.pop()
  }

  /** Returns the section to which the next lines belong. */
  #parseHeader(line: string, place: Place): Section | undefined {
    const [, name, options] = syntax.header.exec(line) ?? []
    if (name === undefined) {
      this.#reject(place, 'lacks the "]" after the name of the section: add it')
      return undefined
    }

    const section: Section = { name, place, end: place, variables: [] }
    for (const option of options?.split(',') ?? []) {
      if (option === '!') {
        this.#templates.add(section)
      } else if (option.startsWith('+')) {
        const [, type] = /\btype=\^?([\w-]+)/.exec(option) ?? []
        const continued = this.#requireSection(place, name, type)
        if (continued !== undefined) return continued
      } else {
        const template = this.#requireSection(place, option)
        section.variables.push(...(template?.variables ?? []))
      }
    }

    this.#sections.push(section)
    this.#sectionsByName.set(name.toLowerCase(), [...this.#sectionsNamed(name), section])
    return section
  }

  #parseDirective(line: string, place: Place): void {
    const [, word = '', pattern = ''] = syntax.directive.exec(line) ?? []
    const directive = word.toLowerCase()
    if (directive === 'exec') this.#isComplete = false
    if (directive !== 'include' && directive !== 'tryinclude') return

    const files = glob(this.reader, resolve(this.directory, pattern))
    if (files.length === 0 && directive === 'include') {
      const remedy = 'create the file, or remove the line'
      this.#reject(place, `includes ${pattern}, which does not exist: ${remedy}`)
    } else if (files.some((file) => this.#includeStack.includes(file))) {
      this.#reject(place, 'includes a file that includes it again: remove the line')
    } else {
      for (const file of files) this.parseFile(file)
    }
  }

  #parseVariable(line: string, place: Place, section: Section | undefined): void {
    const [, written, value = ''] = syntax.variable.exec(line) ?? []
    if (written === undefined) return

    if (section !== undefined) {
      section.variables.push({ name: written.toLowerCase(), written, value, place })
      section.end = place
    } else if (this.#isComplete) {
      this.#reject(place, 'belongs to no section: write the section above it')
    }
  }

  #requireSection(place: Place, name: string, type?: string): Section | undefined {
    const section = this.#sectionsNamed(name).find(
      (each) => type === undefined || variableOf(each, 'type')?.value === type,
    )
    if (section === undefined && this.#isComplete) {
      this.#reject(
        place,
        `needs a section [${name}] above it: add that section, or remove this one`,
      )
    }
    return section
  }

  #sectionsNamed(name: string): Section[] {
    return this.#sectionsByName.get(name.toLowerCase()) ?? []
  }

  #reject(place: Place, reason: string): void {
    this.#faults.push(`${placeText(place)} ${reason}.`)
  }
}

/** The lines of a file, trimmed. Block comments nest. */
function withoutComments(content: string): string[] {
  let depth = 0
  return content
    .replace(/^\xef\xbb\xbf/, '')
    .split('\n')
    .map((line) => {
      let text = ''
      for (const part of line.split(/(\\;|;--(?!-)|--;|;)/)) {
        if (part === ';--') depth++
        else if (part === '--;' && depth > 0) depth--
        else if (depth > 0) continue
        else if (part === ';' || part === '--;') break
        else text += part === '\\;' ? ';' : part
      }
      return text.replaceAll(/^[ \t\r]+|[ \t\r]+$/g, '')
    })
}

/** The files that match a path with wildcards. */
function glob(reader: FileReader, pattern: string): string[] {
  const expand = (directory: string, part: string): string[] => {
    if (!/[*?[{]/.test(part)) return [part]
    const wildcard = wildcardOf(part)
    return reader.list(directory).filter((name) => wildcard.test(name))
  }

  let paths = ['/']
  for (const part of pattern.split('/').slice(1)) {
    paths = paths.flatMap((path) => expand(path, part).map((name) => join(path, name)))
  }
  return paths.filter((path) => reader.read(path) !== undefined)
}

function wildcardOf(pattern: string): RegExp {
  const escaped = (text: string): string => text.replaceAll(/[^\w,]/g, '\\$&')
  const source = pattern.replaceAll(/\[!?[\w-]+\]|\{[^}]*\}|./g, (part) => {
    if (part.length === 1) return { '*': '.*', '?': '.' }[part] ?? escaped(part)
    return part.startsWith('[')
      ? withoutEmptyRanges(part).replace('!', '^')
      : `(${escaped(part.slice(1, -1)).replaceAll(',', '|')})`
  })
  return new RegExp(`^${pattern.startsWith('.') ? '' : '(?!\\.)'}${source}$`)
}

/** A range such as `z-a` matches nothing in a path, and is an error in a regular expression. */
function withoutEmptyRanges(bracket: string): string {
  return bracket.replaceAll(/(\w)-(\w)|-/g, (part, first: string, last: string) => {
    if (part === '-') return '\\-'
    return first <= last ? part : ''
  })
}
