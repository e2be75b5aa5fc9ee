/** Checks and copies the values that programs publish. */
import type { AnyChannel } from './channel.ts'
import { invalid, LampfieldError, messageOf } from './error.ts'

/** The longest JSON text of a value, in characters. */
const valueMaxLength = 4096

/**
 * Checks a value that the program publishes, and returns it as the other nodes get it: a copy that
 * the program does not have. Throws `invalid-argument` or `limit-reached`.
 */
export function publishable(channel: AnyChannel, value: unknown): unknown {
  // A character takes at most six as JSON.
  if (
    typeof value === 'string' &&
    6 * value.length + 2 <= valueMaxLength &&
    refusalOf(channel, value) === undefined
  ) {
    return value
  }
  const fault = jsonFault(value, [])
  if (fault !== undefined) {
    throw invalid(
      `a value of ${channel.name} must be JSON, but value${fault.path.slice(0, 100)} is ${fault.what}`,
    )
  }
  const text = JSON.stringify(value)
  // Other nodes apply the check to what arrives there.
  const copy = typeof value === 'object' ? (JSON.parse(text) as unknown) : value
  const refusal = refusalOf(channel, copy)
  if (refusal !== undefined) {
    throw invalid(`${text.slice(0, 80)} is not a value of ${channel.name}: ${refusal}`)
  }
  if (text.length > valueMaxLength) {
    throw new LampfieldError(
      'limit-reached',
      `a value has at most ${valueMaxLength} characters as JSON, and this one has ${text.length}`,
    )
  }
  return copy
}

/**
 * States why a channel does not accept a value, or returns undefined. A check can throw for a value
 * that its author did not expect.
 */
export function refusalOf(
  { value: isValue, valueFault }: AnyChannel,
  value: unknown,
): string | undefined {
  try {
    return isValue(value) ? undefined : (valueFault?.(value) ?? 'its validator refuses it')
  } catch (error) {
    return `its validator throws "${messageOf(error)}"`
  }
}

/** Plain data for a reader, who can change it. */
export function copyOf<Value>(value: Value): Value {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(copyOf) as Value
  return isObject(value)
    ? (Object.fromEntries(
        Object.entries(value).map(([name, field]) => [name, copyOf(field)]),
      ) as Value)
    : value
}

/** JSON in which the fields of each object are sorted, so that equal data gives equal text. */
export function canonicalText(value: unknown): string {
  if (typeof value !== 'object') return JSON.stringify(value)
  return JSON.stringify(value, (_, part: unknown) => {
    if (typeof part !== 'object' || part === null || Array.isArray(part)) return part
    return Object.fromEntries(Object.entries(part).sort(([a], [b]) => (a < b ? -1 : 1)))
  })
}

/** Compares plain data. The order of the fields of an object does not matter. */
export function isSame(a: unknown, b: unknown): boolean {
  if (a === b) return true
  return typeof a === 'object' && typeof b === 'object' && canonicalText(a) === canonicalText(b)
}

interface JsonFault {
  readonly path: string
  readonly what: string
}

/** Plain data that cannot be changed. */
export function frozen<Value>(value: Value): Value {
  if (typeof value === 'object' && value !== null) {
    for (const field of Object.values(Object.freeze(value))) frozen(field)
  }
  return value
}

/** `Object.freeze` alone does not protect the content of a map. */
export function frozenMap<Key, Value>(map: Map<Key, Value>): ReadonlyMap<Key, Value> {
  const refusal = {
    value(): never {
      throw invalid('a snapshot cannot be changed: copy it with new Map(snapshot)')
    },
  }
  Object.defineProperties(map, { set: refusal, delete: refusal, clear: refusal })
  return Object.freeze(map)
}

/**
 * Finds the first part of a value that would be something else in JSON. `parents` are the objects
 * that contain the value.
 */
function jsonFault(value: unknown, parents: unknown[]): JsonFault | undefined {
  if (
    value === null ||
    typeof value === 'string' ||
    typeof value === 'boolean' ||
    Number.isFinite(value)
  ) {
    return undefined
  }
  if (typeof value !== 'object') {
    return {
      path: '',
      what: { bigint: 'a BigInt', function: 'a function' }[typeof value as string] ?? String(value),
    }
  }
  if (parents.includes(value)) return { path: '', what: 'an object that contains itself' }
  if (parents.length > valueMaxLength / 2) return { path: '', what: 'nested too deeply' }
  const isData = Array.isArray(value) || (isObject(value) && !('toJSON' in value))
  if (!isData) return { path: '', what: `a ${value.constructor.name}` }
  parents.push(value)
  for (const [name, field] of Object.entries(value)) {
    // JSON leaves out a field that is undefined, which is the same for its readers.
    const fault =
      field === undefined && !Array.isArray(value) ? undefined : jsonFault(field, parents)
    if (fault !== undefined) {
      return { ...fault, path: (Array.isArray(value) ? `[${name}]` : `.${name}`) + fault.path }
    }
  }
  parents.pop()
  return undefined
}

/** Not a Date, a Map or another object whose content is not in its fields. */
const isObject = (value: object): boolean =>
  Object.prototype.toString.call(value) === '[object Object]'
