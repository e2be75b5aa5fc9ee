/** Parses import files in the JSON format that `lampfield db show --json` prints. */
import { anObject } from '../../../engine/model/arguments.ts'
import { parseFieldName, parseRow, sanitizeForTerminal, type RowHandler } from './row.ts'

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

  for (const [index, properties] of (items as object[]).entries()) {
    const row = anObject.test(properties)
      ? parseRow(line, Object.keys(properties).map(parseFieldName), Object.values(properties))
      : { line, message: `this is not an object: ${formatRemedy}` }
    onRow({ ...row, item: index + 1 })
  }
}
