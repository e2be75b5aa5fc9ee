/**
 * Reads a configuration file as Asterisk will at its next start: with includes, wildcards,
 * templates and comments. A running Asterisk cannot tell this, because it keeps its old objects
 * when a file is wrong.
 */
import { join, resolve } from 'node:path'
import type { Draft } from '../../files/draft.ts'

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
  /** Why Asterisk rejects all of it, as sentences. */
  readonly faults: readonly string[]
  /** False if a program adds sections, with `#exec`. */
  readonly isComplete: boolean
}

export const placeText = ({ file, line }: Place): string => `${file}:${line}`

/** The last line of a name counts. */
export const variableOf = ({ variables }: Section, name: string): Variable | undefined =>
  variables.findLast((variable) => variable.name === name)

export const sectionsOfType = ({ sections }: AsteriskConf, type: string): Section[] =>
  sections.filter((section) => variableOf(section, 'type')?.value === type)

/** The lines of all sections with this name. */
export const variablesIn = ({ sections }: AsteriskConf, name: string): Variable[] =>
  sections
    .filter((section) => section.name.toLowerCase() === name)
    .flatMap(({ variables }) => variables)

export const isTrue = (value = ''): boolean => /^(yes|true|y|t|1|on)$/i.test(value)

/** A file that does not exist has no sections. */
export function readAsteriskConf(draft: Draft, directory: string, name: string): AsteriskConf {
  const sections: Section[] = []
  const byName = new Map<string, Section[]>()
  const templates = new Set<Section>()
  const files: string[] = []
  const faults: string[] = []
  let isComplete = true

  function begin(title: string, options: readonly string[], place: Place): Section {
    const named = (wanted: string): Section[] => byName.get(wanted.toLowerCase()) ?? []
    const lacks = (what: string): void => {
      if (isComplete) {
        faults.push(
          `${placeText(place)} needs a section [${what}] above it: add that section, or remove this one.`,
        )
      }
    }
    const section: Section = { name: title, place, end: place, variables: [] }
    for (const option of options) {
      if (option === '!') templates.add(section)
      else if (option.startsWith('+')) {
        const [, type] = /\btype=\^?([\w-]+)/.exec(option) ?? []
        const earlier = named(title).find(
          (each) => type === undefined || variableOf(each, 'type')?.value === type,
        )
        if (earlier !== undefined) return earlier
        lacks(title)
      } else {
        const [template] = named(option)
        if (template === undefined) lacks(option)
        else section.variables.push(...template.variables)
      }
    }
    sections.push(section)
    byName.set(title.toLowerCase(), [...named(title), section])
    return section
  }

  function include(verb: string, pattern: string, place: Place, chain: readonly string[]): void {
    const found = matches(draft, resolve(directory, pattern))
    if (found.length === 0 && verb === 'include') {
      faults.push(
        `${placeText(place)} includes ${pattern}, which does not exist: create the file, or remove the line.`,
      )
    } else if (found.some((file) => chain.includes(file))) {
      faults.push(`${placeText(place)} includes a file that includes it again: remove the line.`)
    } else for (const file of found) read(file, chain)
  }

  /** `chain` has the files that include this one. */
  function read(file: string, chain: readonly string[]): void {
    files.push(file)
    let section = sections.at(-1)
    for (const [index, text] of withoutComments(draft.read(file) ?? '').entries()) {
      const place = { file, line: index + 1 }
      const [, title, options] = /^\[([^\]]*)\](?:\(([^)]*)\))?/.exec(text) ?? []
      const [, verb = '', pattern = ''] = /^#(\S+)\s+["<]?(.*?)[">]?$/.exec(text) ?? []
      const [, key, value = ''] = /^([^#[][^=]*?)\s*=>?\s*(.*)$/s.exec(text) ?? []
      if (title !== undefined) section = begin(title, options?.split(',') ?? [], place)
      else if (/^(try)?include$/i.test(verb)) {
        include(verb.toLowerCase(), pattern, place, [...chain, file])
      } else if (verb.toLowerCase() === 'exec') isComplete = false
      else if (text.startsWith('[')) {
        faults.push(`${placeText(place)} lacks the "]" after the name of the section: add it.`)
      } else if (key !== undefined && section !== undefined) {
        section.variables.push({ name: key.toLowerCase(), written: key, value, place })
        section.end = place
      } else if (key !== undefined && isComplete) {
        faults.push(`${placeText(place)} belongs to no section: write the section above it.`)
      }
    }
  }

  if (draft.read(join(directory, name)) !== undefined) read(join(directory, name), [])
  return {
    sections: sections.filter((section) => !templates.has(section)),
    files,
    faults,
    isComplete,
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

/** The files that a path with wildcards names. */
function matches(draft: Draft, pattern: string): string[] {
  let paths = ['/']
  for (const part of pattern.split('/').slice(1)) {
    const wildcard = /[*?[{]/.test(part) ? wildcardOf(part) : undefined
    paths = paths.flatMap((path) =>
      (wildcard === undefined
        ? [part]
        : draft.list(path).filter((name) => wildcard.test(name))
      ).map((name) => join(path, name)),
    )
  }
  return paths.filter((path) => draft.read(path) !== undefined)
}

function wildcardOf(pattern: string): RegExp {
  const escaped = (text: string): string => text.replaceAll(/[^\w,]/g, '\\$&')
  const source = pattern.replaceAll(/\[!?[\w-]+\]|\{[^}]*\}|./g, (part) => {
    if (part.length === 1) return { '*': '.*', '?': '.' }[part] ?? escaped(part)
    return part.startsWith('[')
      ? part.replace('!', '^')
      : `(${escaped(part.slice(1, -1)).replaceAll(',', '|')})`
  })
  return new RegExp(`^${pattern.startsWith('.') ? '' : '(?!\\.)'}${source}$`)
}
