/**
 * How the setup marks what it writes into files of the administrator, so that `--undo` finds it
 * without keeping a record.
 */

const signature = 'by "lampfield asterisk setup"'

/** The first line of a file that was missing. */
export const createdFileMarker: string = `; This file was made ${signature}`

const commentPrefix = `; Switched off ${signature}: `

/** The first lines of a file that belongs to the setup alone. */
export const generatedHeader: string = `; Written ${signature}. "lampfield asterisk setup --undo" removes it.\n\n`

export const markLine = (line: string): string => `${line} ; ${signature}`

export const isMarked = (line: string): boolean => line.trimEnd().endsWith(`; ${signature}`)

export const commentOutLine = (line: string): string => commentPrefix + line

/**
 * The lines as they were before the setup. Undefined for a file that it made, and to which nothing
 * was added.
 */
export function revertMarkedLines(lines: readonly string[]): string[] | undefined {
  const originalLines = lines
    .filter((line) => !isMarked(line) && line !== createdFileMarker)
    .map((line) => (line.startsWith(commentPrefix) ? line.slice(commentPrefix.length) : line))
  return lines[0] === createdFileMarker && originalLines.join('').trim() === ''
    ? undefined
    : originalLines
}

/**
 * Adds a line at the end. A last line without a line feed gets one only while the new line is
 * there.
 */
export const appendLine = (lines: readonly string[], line: string): string[] =>
  lines.at(-1) === '' ? lines.toSpliced(-1, 0, line) : [...lines, line]
