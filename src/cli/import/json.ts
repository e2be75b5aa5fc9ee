/** Reads the output of `db show --json`. */
import { fieldOf, rowOf, type Fault, type Row } from './row.ts'

/** Parses each object by itself, because `JSON.parse` does not tell lines. */
export function jsonRows(text: string, firstLine: number): (Row | Fault)[] {
  const rows: (Row | Fault)[] = []
  const expected = 'write each value as {"key": "desk/104", "value": "5001"}'
  let line = firstLine
  for (const [part, object, other] of text.matchAll(
    /[\s,[\]]+|(\{[^{}"]*(?:"[^"\\\n]*(?:\\.[^"\\\n]*){0,2000}"[^{}"]*){0,100}\})|([^])/gy,
  )) {
    if (other !== undefined) {
      return [...rows, { line, fault: `the JSON is wrong or cut off from here on: ${expected}` }]
    }
    if (object !== undefined) {
      try {
        const properties = JSON.parse(object) as object
        rows.push(rowOf(line, Object.keys(properties).map(fieldOf), Object.values(properties)))
      } catch {
        rows.push({ line, fault: `the object that begins here is not JSON: ${expected}` })
      }
    }
    line += part.split('\n').length - 1
  }
  const isCutOff = text.trimStart().startsWith('[') && !text.trimEnd().endsWith(']')
  return isCutOff
    ? [...rows, { line, fault: 'the closing ] is missing: see whether the file is complete' }]
    : rows
}
