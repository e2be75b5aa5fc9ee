/** Formats a node's problems for the terminal, each labelled with its severity. */
import { formatCondition, type Condition, type Severity } from '../../engine/model/condition.ts'
import { colourize, type Output } from './terminal.ts'

/**
 * Returns the severity of a problem message by looking it up in `conditions`. A message that is not
 * in the list gets the severity `alarm`.
 */
export function severityOf(message: string, conditions: readonly Condition[] = []): Severity {
  return conditions.find((condition) => formatCondition(condition) === message)?.severity ?? 'alarm'
}

/** Formats a problem as a line that begins with its severity. */
export function formatProblemLine(
  output: Output,
  message: string,
  conditions: readonly Condition[] | undefined,
): string {
  const severity = severityOf(message, conditions)
  return colourize(output, `${severity}: ${message}`, severity === 'alarm' ? 'red' : 'yellow')
}
