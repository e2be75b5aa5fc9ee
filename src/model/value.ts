/** Checks and copies the values that programs publish. */
import type { AnyChannel } from './channel.ts'
import { invalidArgument, LampfieldError, messageOf } from './error.ts'

/** The longest JSON text of a value, in characters. */
const maxValueJsonLength = 4096

/**
 * Checks a value that the program publishes, and returns it as the other nodes get it: a copy that
 * the program does not have. Throws `invalid-argument` or `limit-reached`.
 */
export function validateAndCopyValue(channel: AnyChannel, value: unknown): unknown {
  // A character takes at most six as JSON.
  if (
    typeof value === 'string' &&
    6 * value.length + 2 <= maxValueJsonLength &&
    valueErrorMessage(channel, value) === undefined
  ) {
    return value
  }
  const jsonProblem = findJsonProblem(value, [])
  if (jsonProblem !== undefined) {
    throw invalidArgument(
      `a value of ${channel.name} must be JSON, but value${jsonProblem.path.slice(0, 100)} is ${jsonProblem.description}`,
    )
  }
  const json = JSON.stringify(value)
  // Other nodes apply the check to what arrives there.
  const copy = typeof value === 'object' ? (JSON.parse(json) as unknown) : value
  const errorMessage = valueErrorMessage(channel, copy)
  if (errorMessage !== undefined) {
    throw invalidArgument(`${json.slice(0, 80)} is not a value of ${channel.name}: ${errorMessage}`)
  }
  if (json.length > maxValueJsonLength) {
    throw new LampfieldError(
      'limit-reached',
      `a value has at most ${maxValueJsonLength} characters as JSON, and this one has ${json.length}`,
    )
  }
  return copy
}

/**
 * States why a channel does not accept a value, or returns undefined. A check can throw for a value
 * that its author did not expect.
 */
export function valueErrorMessage(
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
export function deepCopy<Value>(value: Value): Value {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(deepCopy) as Value
  return isPlainObject(value)
    ? (Object.fromEntries(
        Object.entries(value).map(([name, field]) => [name, deepCopy(field)]),
      ) as Value)
    : value
}

/** JSON in which the fields of each object are sorted, so that equal data gives equal text. */
export function canonicalJson(value: unknown): string {
  if (typeof value !== 'object') return JSON.stringify(value)
  return JSON.stringify(value, (_, field: unknown) => {
    if (typeof field !== 'object' || field === null || Array.isArray(field)) return field
    return Object.fromEntries(Object.entries(field).sort(([a], [b]) => (a < b ? -1 : 1)))
  })
}

/** Compares plain data. The order of the fields of an object does not matter. */
export function isDeepEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true
  return typeof a === 'object' && typeof b === 'object' && canonicalJson(a) === canonicalJson(b)
}

interface JsonProblem {
  readonly path: string
  readonly description: string
}

/** Plain data that cannot be changed. */
export function deepFreeze<Value>(value: Value): Value {
  if (typeof value === 'object' && value !== null) {
    for (const field of Object.values(Object.freeze(value))) deepFreeze(field)
  }
  return value
}

/** `Object.freeze` alone does not protect the content of a map. */
export function freezeMap<Key, Value>(map: Map<Key, Value>): ReadonlyMap<Key, Value> {
  const throwingMethod = {
    value(): never {
      throw invalidArgument('a snapshot cannot be changed: copy it with new Map(snapshot)')
    },
  }
  Object.defineProperties(map, {
    set: throwingMethod,
    delete: throwingMethod,
    clear: throwingMethod,
  })
  return Object.freeze(map)
}

/**
 * Finds the first part of a value that would be something else in JSON. `parents` are the objects
 * that contain the value.
 */
function findJsonProblem(value: unknown, ancestors: unknown[]): JsonProblem | undefined {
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
      description:
        { bigint: 'a BigInt', function: 'a function' }[typeof value as string] ?? String(value),
    }
  }
  if (ancestors.includes(value)) return { path: '', description: 'an object that contains itself' }
  if (ancestors.length > maxValueJsonLength / 2) {
    return { path: '', description: 'nested too deeply' }
  }
  const isPlainData = Array.isArray(value) || (isPlainObject(value) && !('toJSON' in value))
  if (!isPlainData) return { path: '', description: `a ${value.constructor.name}` }
  ancestors.push(value)
  for (const [name, field] of Object.entries(value)) {
    // JSON leaves out a field that is undefined, which is the same for its readers.
    const jsonProblem =
      field === undefined && !Array.isArray(value) ? undefined : findJsonProblem(field, ancestors)
    if (jsonProblem !== undefined) {
      return {
        ...jsonProblem,
        path: (Array.isArray(value) ? `[${name}]` : `.${name}`) + jsonProblem.path,
      }
    }
  }
  ancestors.pop()
  return undefined
}

/** Not a Date, a Map or another object whose content is not in its fields. */
const isPlainObject = (value: object): boolean =>
  Object.prototype.toString.call(value) === '[object Object]'
