/** Parses import files in the JSON format that `lampfield db show --json` prints. */
import {
  parseFieldName,
  parseRow,
  type RowProblem,
  type ImportRow,
  type RowHandler,
} from './row.ts'

const formatRemedy = 'write each value as {"key": "desk/104", "value": "5001"}'

/**
 * Passes each object in the JSON text to `onRow`. The objects are parsed one by one, because
 * `JSON.parse` does not report the line numbers that messages need.
 */
export function readJson(text: string, firstLine: number, onRow: RowHandler): void {
  let line = firstLine
  for (const [token, objectJson, unexpectedCharacter] of text.matchAll(
    /[\s,[\]]+|(\{[^{}"]*(?:"[^"\\\n]*(?:\\.[^"\\\n]*){0,2000}"[^{}"]*){0,100}\})|([^])/gy,
  )) {
    if (unexpectedCharacter !== undefined) {
      return onRow({
        line,
        message: `the JSON is invalid or cut off from here on: ${formatRemedy}`,
      })
    }
    if (objectJson !== undefined) onRow(parseJsonRow(line, objectJson))
    line += token.split('\n').length - 1
  }

  const isCutOff = text.trimStart().startsWith('[') && !text.trimEnd().endsWith(']')
  if (isCutOff) {
    onRow({ line, message: 'the closing ] is missing: check that the file is complete' })
  }
}

function parseJsonRow(line: number, objectJson: string): ImportRow | RowProblem {
  try {
    const properties = JSON.parse(objectJson) as object
    return parseRow(line, Object.keys(properties).map(parseFieldName), Object.values(properties))
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error
    return { line, message: `the object that begins here is not JSON: ${formatRemedy}` }
  }
}
