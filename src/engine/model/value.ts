/** Validates, copies, compares and freezes the JSON values that applications publish. */
import type { AnyChannel } from './channel.ts'
import { invalidArgument, LampfieldError, messageOf } from './error.ts'

/** The maximum length of a value when serialized as JSON, in characters. */
const maxValueJsonLength = 4096

/**
 * Validates a value that the application publishes, and returns a private copy in the form in which
 * other nodes will receive it. Throws `invalid-argument` or `limit-reached`.
 */
export function validateAndCopyValue(channel: AnyChannel, value: unknown): unknown {
  // Fast path for short strings. JSON escaping turns one character into at most six, so a string
  // this short cannot exceed the length limit.
  if (
    typeof value === 'string' &&
    6 * value.length + 2 <= maxValueJsonLength &&
    valueErrorMessage(channel, value) === undefined
  ) {
    return value
  }
  const jsonProblem = findJsonProblem(value, { ancestors: [], partCount: 0 })
  if (jsonProblem !== undefined) {
    throw invalidArgument(
      `a value of ${channel.name} must be JSON, but value${jsonProblem.path.slice(0, 100)} is ${jsonProblem.description}`,
    )
  }
  const json = JSON.stringify(value)
  // Validate a copy that has been through a JSON round trip, because other nodes will receive and
  // validate the value in that form.
  const copy = typeof value === 'object' ? (JSON.parse(json) as unknown) : value
  const errorMessage = valueErrorMessage(channel, copy)
  if (errorMessage !== undefined) {
    throw invalidArgument(`${json.slice(0, 80)} is not a value of ${channel.name}: ${errorMessage}`)
  }
  if (json.length > maxValueJsonLength) throw valueTooLongError(String(json.length))
  return copy
}

const valueTooLongError = (length: string): LampfieldError =>
  new LampfieldError(
    'limit-reached',
    `a value has at most ${maxValueJsonLength} characters as JSON, and this one has ${length}`,
  )

/**
 * Returns why a channel rejects a value, or undefined if the value is valid. An exception from the
 * application's validator is treated as a rejection.
 */
export function valueErrorMessage(
  { value: isValue, valueFault }: AnyChannel,
  value: unknown,
): string | undefined {
  try {
    return isValue(value) ? undefined : (valueFault?.(value) ?? 'its validator rejects it')
  } catch (error) {
    return `its validator throws "${messageOf(error)}"`
  }
}

/**
 * Returns a deep copy of plain data, so that the application can modify what it reads without
 * affecting the node's state.
 */
export function deepCopy<Value>(value: Value): Value {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(deepCopy) as Value
  return isPlainObject(value)
    ? (Object.fromEntries(
        Object.entries(value).map(([name, field]) => [name, deepCopy(field)]),
      ) as Value)
    : value
}

/** Serializes a value as JSON with sorted object keys, so that equal data gives equal strings. */
export function canonicalJson(value: unknown): string {
  if (typeof value !== 'object') return JSON.stringify(value)
  return JSON.stringify(value, (_, field: unknown) => {
    if (typeof field !== 'object' || field === null || Array.isArray(field)) return field
    return Object.fromEntries(Object.entries(field).sort(([a], [b]) => (a < b ? -1 : 1)))
  })
}

/** Returns whether two plain values are deeply equal, ignoring the order of object keys. */
export function isDeepEqual(a: unknown, b: unknown): boolean {
  if (a === b) return true
  return typeof a === 'object' && typeof b === 'object' && canonicalJson(a) === canonicalJson(b)
}

/** JSON omits the content of these types, so `isDeepEqual` cannot see their changes. */
const opaqueTypes = [Set, Map, Promise]

/** Returns the name of the first of the `opaqueTypes` in a value, or undefined if there is none. */
export function findOpaqueType(value: unknown): string | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  if ('toJSON' in value || ArrayBuffer.isView(value)) return undefined

  const opaqueType = opaqueTypes.find((type) => value instanceof type)
  if (opaqueType !== undefined) return opaqueType.name

  for (const field of Object.values(value)) {
    const type = findOpaqueType(field)
    if (type !== undefined) return type
  }
  return undefined
}

interface JsonProblem {
  readonly path: string
  readonly description: string
}

/** Recursively freezes plain data in place, and returns it. */
export function deepFreeze<Value>(value: Value): Value {
  if (typeof value === 'object' && value !== null) {
    for (const field of Object.values(Object.freeze(value))) deepFreeze(field)
  }
  return value
}

/**
 * Makes a map read-only by replacing its mutating methods, because `Object.freeze` alone does not
 * protect a map's contents.
 */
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

/** The progress of `findJsonProblem` through a value. */
interface Traversal {
  /** The enclosing objects, to detect cycles and excessive nesting. */
  readonly ancestors: unknown[]
  /** The fields and items found so far. Each takes at least one character as JSON. */
  partCount: number
}

/**
 * Finds the first part of a value that would not survive a JSON round trip. Throws `limit-reached`
 * as soon as the value has too many parts, so that a huge one is refused at once.
 */
function findJsonProblem(value: unknown, traversal: Traversal): JsonProblem | undefined {
  const { ancestors } = traversal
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

  traversal.partCount += Array.isArray(value)
    ? value.length
    : Object.values(value).filter((field) => field !== undefined).length
  if (traversal.partCount > maxValueJsonLength) throw valueTooLongError('more')

  ancestors.push(value)
  for (const [name, field] of Object.entries(value)) {
    // Allow undefined object properties: JSON omits them, and they still read as undefined on other
    // nodes.
    const jsonProblem =
      field === undefined && !Array.isArray(value) ? undefined : findJsonProblem(field, traversal)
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

/** Returns whether an object stores its data in ordinary properties, unlike a Date or a Map. */
const isPlainObject = (value: object): boolean =>
  Object.prototype.toString.call(value) === '[object Object]'
