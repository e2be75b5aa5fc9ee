/**
 * Keeps the fields that a channel's schema drops, such as a `passwordHash`, from being published.
 *
 * The schema's output cannot be published instead, because each receiver validates a value as the
 * schema's input. Nor can the fields be removed: a process with an older schema would then erase the
 * newer fields of each value that it updates.
 */
import { isDeepStrictEqual } from 'node:util'
import { schemaOf, type AnyChannel, type StandardSchema } from '../model/channel.ts'
import { invalidArgument } from '../model/error.ts'
import { deepCopy } from '../model/value.ts'

/** An object or an array. */
type Fields = Record<string, unknown>
/** The names that lead from a value to one of its fields. A number is an index in an array. */
type Path = readonly (string | number)[]

const maxNamedFields = 5
const rejected = Symbol('rejected')

/**
 * Throws `invalid-argument` if a valid value has a field that the schema drops, and that none of the
 * key's current values has.
 */
export function assertNoDroppedField(
  channel: AnyChannel,
  value: unknown,
  getCurrentValues: () => readonly unknown[],
): void {
  const schema = schemaOf(channel)
  if (schema === undefined || !hasFields(value)) return

  const dropped = findDroppedFields(schema, value)
  if (dropped.length === 0) return

  const currentValues = getCurrentValues()
  const added = dropped.filter((path) => !currentValues.some((each) => hasField(each, path)))
  if (added.length === 0) return

  const names = added.slice(0, maxNamedFields).map(formatPath).join(', ')
  throw invalidArgument(
    `the schema of ${channel.name} does not list ${names}, but the whole value would reach every ` +
      'node: add that to the schema, or remove it from the value',
  )
}

function findDroppedFields(schema: StandardSchema<unknown>, value: Fields): Path[] {
  const output = parse(schema, value)
  const dropped: Path[] = []

  // A field can also be missing from the output because a transformation has renamed or combined it.
  // The schema drops the field only if its content makes no difference.
  function isIgnored(fields: Fields, name: string): boolean {
    const original = fields[name]
    const outputs = [Symbol('other content'), undefined].map((content) => {
      fields[name] = content
      return parse(schema, value)
    })
    fields[name] = original
    if (outputs.includes(rejected)) return false

    // Outputs cannot be compared if they vary by themselves, as with a random default.
    const isOutputSame = outputs.every((each) => isDeepStrictEqual(each, output))
    return isOutputSame || !isDeepStrictEqual(parse(schema, value), output)
  }

  function visit(input: unknown, parsed: unknown, path: Path): void {
    if (!hasFields(input)) return

    for (const name of Object.keys(input)) {
      const fieldPath = [...path, Array.isArray(input) ? Number(name) : name]
      if (hasFields(parsed) && Object.hasOwn(parsed, name)) {
        visit(input[name], parsed[name], fieldPath)
      } else if (isIgnored(input, name)) {
        dropped.push(fieldPath)
      } else {
        visit(input[name], undefined, fieldPath)
      }
    }
  }

  visit(value, output, [])
  return dropped
}

/** Returns the schema's output for a value, or `rejected`. */
function parse(schema: StandardSchema<unknown>, value: unknown): unknown {
  // An output can share objects with its input, which `isIgnored` changes.
  const copy = deepCopy(value)
  try {
    const result = schema['~standard'].validate(copy) as { value?: unknown; issues?: unknown }
    return result.issues === undefined ? result.value : rejected
  } catch {
    // A transformation can throw for content that it does not expect.
    return rejected
  }
}

/** An index in the path matches any item, because an update can add or reorder items. */
function hasField(value: unknown, [name, ...rest]: Path): boolean {
  if (name === undefined) return true
  if (!hasFields(value)) return false

  if (typeof name === 'number' && rest.length > 0) {
    return Object.values(value).some((item) => hasField(item, rest))
  }
  return Object.hasOwn(value, name) && hasField(value[name], rest)
}

const hasFields = (value: unknown): value is Fields => typeof value === 'object' && value !== null

const formatPath = (path: Path): string =>
  ['value', ...path.map((name) => (typeof name === 'number' ? `[${name}]` : `.${name}`))].join('')
