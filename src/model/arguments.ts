/** Checks the types of arguments, which no compiler does for an application in plain JavaScript. */
import { invalid } from './error.ts'

/** A type that an argument must have. */
export interface Kind {
  /** As a message says it: `a string`. */
  readonly name: string
  readonly test: (value: any) => boolean
}

/** The kind of each option. */
export type Kinds<Options> = { readonly [Name in keyof Options]-?: Kind }

export const aString: Kind = { name: 'a string', test: (value) => typeof value === 'string' }
export const aNumber: Kind = {
  name: 'a number',
  test: (value) => typeof value === 'number' && !Number.isNaN(value),
}
export const aBoolean: Kind = { name: 'true or false', test: (value) => typeof value === 'boolean' }
export const aFunction: Kind = { name: 'a function', test: (value) => typeof value === 'function' }
export const aSignal: Kind = {
  name: 'an AbortSignal',
  test: (value) => aFunction.test(value?.addEventListener) && 'aborted' in value,
}
export const anObject: Kind = {
  name: 'an object',
  test: (value) => typeof value === 'object' && value !== null && !Array.isArray(value),
}
export const strings: Kind = {
  name: 'an array of strings',
  test: (value) => Array.isArray(value) && value.every(aString.test),
}

export const either = (a: Kind, b: Kind): Kind => ({
  name: `${a.name}, or ${b.name}`,
  test: (value) => a.test(value) || b.test(value),
})

/**
 * Throws `invalid-argument` unless the value is of this kind. The message has only its type,
 * because it can be a secret.
 */
export function assertKind(what: string, value: unknown, kind: Kind): void {
  if (!kind.test(value)) throw invalid(`${what} must be ${kind.name}, and is ${typeOf(value)}`)
}

/**
 * The options that have a value. Throws `invalid-argument` for a wrong type, and warns of an
 * unknown name.
 */
export function checkedOptions<Options extends object>(
  call: string,
  options: Options,
  kinds: Kinds<Options>,
): Options {
  assertKind(`the argument of ${call} with its options`, options, anObject)
  for (const name of Object.keys(options)) {
    if (!Object.hasOwn(kinds, name)) warnOnce(unknownOption(call, name, Object.keys(kinds)))
  }
  const checked: Partial<Options> = {}
  for (const name in kinds) {
    const given: unknown = options[name]
    if (given === undefined || given === null) continue
    // Environment variables are strings.
    const value =
      kinds[name] === aNumber && typeof given === 'string' && /^\d+$/.test(given)
        ? Number(given)
        : given
    assertKind(`the option ${name} of ${call}`, value, kinds[name])
    checked[name] = value as Options[typeof name]
  }
  return checked as Options
}

const warnings = new Set<string>()
const warningsMax = 100

/** For a mistake with which an application still runs. Node.js prints it. */
export function warnOnce(message: string): void {
  if (warnings.has(message) || warnings.size >= warningsMax) return
  warnings.add(message)
  process.emitWarning(message)
}

function typeOf(value: unknown): string {
  if (
    value === undefined ||
    value === null ||
    (typeof value === 'number' && !Number.isFinite(value))
  ) {
    return String(value)
  }
  if (Array.isArray(value)) {
    return value.length === 0
      ? 'an empty array'
      : `an array with ${[...new Set(value.map(itemOf))].join(' and ')}`
  }
  return itemOf(value)
}

const itemOf = (value: unknown): string =>
  value === undefined || value === null
    ? String(value)
    : typeof value === 'object'
      ? 'an object'
      : `a ${typeof value}`

function unknownOption(call: string, name: string, known: readonly string[]): string {
  const nearest = nearestName(name, known)
  return `${call} has no option ${name}, and ignores it: ${nearest === undefined ? `it has ${known.join(', ')}` : `did you mean ${nearest}?`}`
}

/**
 * The name that differs by a typing error, or else the one that contains the written one or is a
 * part of it.
 */
function nearestName(written: string, names: readonly string[]): string | undefined {
  const word = written.toLowerCase()
  const ranked = names
    .map((name) => ({ name, edits: editDistance(word, name.toLowerCase()) }))
    .sort((a, b) => a.edits - b.edits)
  const isMistyped = ({ edits }: { readonly edits: number }): boolean =>
    edits <= Math.min(2, word.length / 2 - 0.5)
  const overlaps = ({ name }: { readonly name: string }): boolean =>
    name.toLowerCase().includes(word) || word.includes(name.toLowerCase())
  return (ranked.find(isMistyped) ?? ranked.find(overlaps))?.name
}

/** The Levenshtein distance. */
function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, index) => index)
  for (let i = 0; i < a.length; i += 1) {
    const next = [i + 1]
    for (let j = 0; j < b.length; j += 1) {
      next.push(Math.min(next[j]! + 1, row[j + 1]! + 1, row[j]! + Number(a[i] !== b[j])))
    }
    row = next
  }
  return row[b.length]!
}
