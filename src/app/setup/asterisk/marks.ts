/**
 * The comments with which `lampfield asterisk setup` tags the settings that it adds or disables in
 * the administrator's configuration files. The tags let `--undo` find and revert the edits without
 * a separate record. Include lines have no tag, and are recognised by the file name instead.
 */

const signature = 'by "lampfield asterisk setup"'

/** First line of a configuration file that the setup had to create because it did not exist. */
export const createdFileMarker: string = `; This file was made ${signature}`

const commentPrefix = `; Switched off ${signature}: `

/** Header of a file that the setup generates in full, such as extensions_lampfield.conf. */
export const generatedHeader: string = `; Written ${signature}. "lampfield asterisk setup --undo" removes it.\n\n`

export const markLine = (line: string): string => `${line} ; ${signature}`

export const isMarked = (line: string): boolean => line.trimEnd().endsWith(`; ${signature}`)

export const commentOutLine = (line: string): string => commentPrefix + line

/**
 * Reverts the edits that the setup has tagged with a comment, and returns the resulting lines.
 * Returns undefined if the file should be deleted, because the setup created it and the user has
 * added nothing to it. `isAdded` selects the lines to remove.
 */
export function revertMarkedLines(
  lines: readonly string[],
  isAdded: (line: string, index: number) => boolean = isMarked,
): string[] | undefined {
  const originalLines = lines
    .filter((line, index) => !isAdded(line, index) && line !== createdFileMarker)
    .map((line) => (line.startsWith(commentPrefix) ? line.slice(commentPrefix.length) : line))
  return lines[0] === createdFileMarker && originalLines.join('').trim() === ''
    ? undefined
    : originalLines
}

/**
 * Appends `line` to a file that has been split into `lines`. If the file did not end with a
 * newline, the new line gets none either, so that removing the line later restores the file
 * exactly.
 */
export const appendLine = (lines: readonly string[], line: string): string[] =>
  lines.at(-1) === '' ? lines.toSpliced(-1, 0, line) : [...lines, line]
