/**
 * How the setup marks what it writes into files of the administrator, so that `--undo` finds it
 * without keeping a record.
 */

const signature = 'by "lampfield asterisk setup"'

/** The first line of a file that was missing. */
export const madeLine: string = `; This file was made ${signature}`

const offPrefix = `; Switched off ${signature}: `

/** The first lines of a file that belongs to the setup alone. */
export const ownHeader: string = `; Written ${signature}. "lampfield asterisk setup --undo" removes it.\n\n`

export const marked = (line: string): string => `${line} ; ${signature}`

export const isMarked = (line: string): boolean => line.trimEnd().endsWith(`; ${signature}`)

export const switchedOff = (line: string): string => offPrefix + line

/**
 * The lines as they were before the setup. Undefined for a file that it made, and to which nothing
 * was added.
 */
export function unmarked(lines: readonly string[]): string[] | undefined {
  const others = lines
    .filter((line) => !isMarked(line) && line !== madeLine)
    .map((line) => (line.startsWith(offPrefix) ? line.slice(offPrefix.length) : line))
  return lines[0] === madeLine && others.join('').trim() === '' ? undefined : others
}

/**
 * Adds a line at the end. A last line without a line feed gets one only while the new line is
 * there.
 */
export const appended = (lines: readonly string[], line: string): string[] =>
  lines.at(-1) === '' ? lines.toSpliced(-1, 0, line) : [...lines, line]
