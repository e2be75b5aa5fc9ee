/** Reads the output of `db show --json`. */
import { fieldOf, rowOf, type Fault, type Row, type RowHandler } from './row.ts'

const expected = 'write each value as {"key": "desk/104", "value": "5001"}'

/** Parses each object by itself, because `JSON.parse` does not tell lines. */
export function readJson(text: string, firstLine: number, onRow: RowHandler): void {
  let line = firstLine
  for (const [part, object, other] of text.matchAll(
    /[\s,[\]]+|(\{[^{}"]*(?:"[^"\\\n]*(?:\\.[^"\\\n]*){0,2000}"[^{}"]*){0,100}\})|([^])/gy,
  )) {
    if (other !== undefined) {
      return onRow({ line, fault: `the JSON is wrong or cut off from here on: ${expected}` })
    }
    if (object !== undefined) onRow(jsonRow(line, object))
    line += part.split('\n').length - 1
  }

  const isCutOff = text.trimStart().startsWith('[') && !text.trimEnd().endsWith(']')
  if (isCutOff) onRow({ line, fault: 'the closing ] is missing: check that the file is complete' })
}

function jsonRow(line: number, object: string): Row | Fault {
  try {
    const properties = JSON.parse(object) as object
    return rowOf(line, Object.keys(properties).map(fieldOf), Object.values(properties))
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error
    return { line, fault: `the object that begins here is not JSON: ${expected}` }
  }
}
