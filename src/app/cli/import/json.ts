/** Parses import files in the JSON format that `lampfield db show --json` prints. */
import { anObject } from '../../../engine/model/arguments.ts'
import {
  parseFieldName,
  parseRow,
  sanitizeForTerminal,
  type ImportRow,
  type RowHandler,
  type RowProblem,
} from './row.ts'

const formatRemedy = 'write a list such as [{"key": "desk/104", "value": "5001"}]'

/** Passes each item of the JSON text, which begins on `line`, to `onRow`. */
export function readJson(text: string, line: number, onRow: RowHandler): void {
  let items: unknown[]
  try {
    items = [JSON.parse(text)].flat()
  } catch (error) {
    const reason = sanitizeForTerminal((error as SyntaxError).message)
    return onRow({ line, message: `the JSON is invalid or cut off (${reason}): ${formatRemedy}` })
  }

  for (const [index, item] of items.entries()) onRow({ ...parseItem(item, line), item: index + 1 })
}

function parseItem(item: unknown, line: number): ImportRow | RowProblem {
  if (!anObject.test(item)) return { line, message: `this is not an object: ${formatRemedy}` }

  // Another field marks the export of another program, whose values may be encoded, as in base64.
  const names = Object.keys(item as object)
  const unknownName = names.find((name) => parseFieldName(name) === undefined)
  if (unknownName !== undefined) {
    const reason = `this form of JSON is unknown, because it has the field "${sanitizeForTerminal(unknownName)}"`
    return { line, message: `${reason}: ${formatRemedy}` }
  }
  return parseRow(line, names.map(parseFieldName), Object.values(item as object))
}
