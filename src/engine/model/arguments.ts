/**
 * Runtime type checks for the public API's arguments, since applications written in plain
 * JavaScript have no compiler to catch mistakes.
 */
import { invalidArgument } from './error.ts'

/** A runtime check for the type of an argument. */
export interface ArgumentType {
  /** How error messages describe the type, for example `a string`. */
  readonly name: string
  readonly test: (value: any) => boolean
  /** Whether the option is undocumented, so that no message may suggest it. */
  readonly isInternal?: boolean
}

/** Maps each property of an options object to its runtime type check. */
export type OptionTypes<Options> = { readonly [Name in keyof Options]-?: ArgumentType }

export const aString: ArgumentType = {
  name: 'a string',
  test: (value) => typeof value === 'string',
}
export const aNumber: ArgumentType = {
  name: 'a number',
  test: (value) => typeof value === 'number' && !Number.isNaN(value),
}
export const aBoolean: ArgumentType = {
  name: 'true or false',
  test: (value) => typeof value === 'boolean',
}
export const aFunction: ArgumentType = {
  name: 'a function',
  test: (value) => typeof value === 'function',
}
export const aSignal: ArgumentType = {
  name: 'an AbortSignal',
  test: (value) => aFunction.test(value?.addEventListener) && 'aborted' in value,
}
export const anObject: ArgumentType = {
  name: 'an object',
  test: (value) => typeof value === 'object' && value !== null && !Array.isArray(value),
}
export const aStringArray: ArgumentType = {
  name: 'an array of strings',
  test: (value) => Array.isArray(value) && value.every(aString.test),
}

export const eitherType = (a: ArgumentType, b: ArgumentType): ArgumentType => ({
  name: `${a.name}, or ${b.name}`,
  test: (value) => a.test(value) || b.test(value),
})

/**
 * Throws `invalid-argument` unless the value has the expected type. The message names only the
 * value's type, because the value itself could be a secret.
 */
export function assertArgumentType(
  argumentName: string,
  value: unknown,
  expectedType: ArgumentType,
): void {
  if (!expectedType.test(value)) {
    throw invalidArgument(
      `${argumentName} must be ${expectedType.name}, and is ${describeType(value)}`,
    )
  }
}

/**
 * Returns a copy of an options object with only the known options that are neither null nor
 * undefined. Throws `invalid-argument` if an option has the wrong type, and emits a warning for an
 * unknown option.
 */
export function validateOptions<Options extends object>(
  functionName: string,
  options: Options,
  optionTypes: OptionTypes<Options>,
): Options {
  assertArgumentType(`the argument of ${functionName} with its options`, options, anObject)
  for (const name of Object.keys(options)) {
    if (!Object.hasOwn(optionTypes, name)) {
      const known = Object.entries<ArgumentType>(optionTypes)
        .flatMap(([option, { isInternal }]) => (isInternal === true ? [] : [option]))
        .join(', ')
      warnOnce(`${functionName} has no option ${name}, and ignores it: it has ${known}`)
    }
  }
  const validated: Partial<Options> = {}
  for (const name in optionTypes) {
    const rawValue: unknown = options[name]
    if (rawValue === undefined || rawValue === null) continue
    // Accept numeric strings, because applications often pass environment variables straight
    // through.
    const value =
      optionTypes[name] === aNumber && typeof rawValue === 'string' && /^\d+$/.test(rawValue)
        ? Number(rawValue)
        : rawValue
    assertArgumentType(`the option ${name} of ${functionName}`, value, optionTypes[name])
    validated[name] = value as Options[typeof name]
  }
  return validated as Options
}

const emittedWarnings = new Set<string>()
const maxWarnings = 100

/**
 * Emits a process warning, once per distinct message and for at most `maxWarnings` messages. Use it
 * for mistakes that do not prevent the application from running.
 */
export function warnOnce(message: string): void {
  if (emittedWarnings.has(message) || emittedWarnings.size >= maxWarnings) return
  emittedWarnings.add(message)
  process.emitWarning(message)
}

function describeType(value: unknown): string {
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
      : `an array with ${[...new Set(value.map(describeShallowType))].join(' and ')}`
  }
  return describeShallowType(value)
}

const describeShallowType = (value: unknown): string =>
  value === undefined || value === null
    ? String(value)
    : typeof value === 'object'
      ? 'an object'
      : `a ${typeof value}`
