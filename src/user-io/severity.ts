/** Prints the conditions of a node with their severity. */
import { formatCondition, type Condition, type Severity } from '../model/condition.ts'
import { colourize, type Output } from './terminal.ts'

/**
 * Returns the severity of a message that reports a problem. A problem that is not among the
 * conditions, such as one of a node up to release 0.7, is an alarm.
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
