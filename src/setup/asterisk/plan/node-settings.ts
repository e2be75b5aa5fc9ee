/**
 * Plans the lines that `lampfield asterisk setup` writes to the [asterisk] section of
 * lampfield.conf, and their removal by `--undo`. Settings made by the administrator are never
 * overwritten.
 */
import { parseConf } from '../../../daemon/configuration/conf-file.ts'
import { toUtf8Content, type Draft } from '../../files/draft.ts'
import { readConfLines, type NodeConf } from '../inspect/node-conf.ts'
import { appendLine, isMarked, markLine, revertMarkedLines } from '../marks.ts'

/** One `key = value` line in the [asterisk] section of lampfield.conf. */
export type NodeSetting = readonly [key: string, value: string]

const isAsteriskHeader = (line: string): boolean => /^\s*\[asterisk\]/i.test(line)
const isGenerated = (line: string): boolean => isMarked(line) && !isAsteriskHeader(line)

/**
 * Plans to write `settings` to lampfield.conf, replacing the lines that earlier runs of the setup
 * wrote. A changed file is saved as UTF-8, whatever its encoding was.
 */
export function planNodeSettings(
  draft: Draft,
  { file }: NodeConf,
  settings: readonly NodeSetting[],
): void {
  const currentLines = readConfLines(draft, file)
  const manualKeys = findManualKeys(file, currentLines)
  const wantedLines = settings
    .filter(([key]) => !manualKeys.has(key))
    .map(([key, value]) => `${key} = ${value.replaceAll(';', '\\;')}`)
  const generatedLines = wantedLines.map(markLine)
  if (generatedLines.toSorted().join('\n') === currentLines.filter(isGenerated).sort().join('\n')) {
    return
  }

  const manualLines = currentLines.filter((line) => !isGenerated(line))
  const lines = manualLines.some(isAsteriskHeader)
    ? manualLines
    : appendLine(manualLines, markLine('[asterisk]'))
  const content = lines
    .toSpliced(lines.findIndex(isAsteriskHeader) + 1, 0, ...generatedLines)
    .join('\n')

  const addedLines = wantedLines
    .filter((line) => !currentLines.includes(markLine(line)))
    .map((line) => `"${line}"`)
  const reason =
    addedLines.length > 0
      ? `set ${addedLines.join(', ')} in [asterisk]`
      : 'remove lines from [asterisk]'
  draft.write(file, toUtf8Content(content), reason)
}

export function planNodeSettingsRemoval(draft: Draft, { file, isSetUp }: NodeConf): void {
  if (!isSetUp) return

  // `--undo` normally removes an [asterisk] header that the setup added. Leave the header in place
  // if the administrator has since put settings under it.
  const currentLines = readConfLines(draft, file)
  const needsHeader = findManualKeys(file, currentLines).size > 0
  const lines = revertMarkedLines(
    currentLines.map((line) =>
      needsHeader && line === markLine('[asterisk]') ? '[asterisk]' : line,
    ),
  )
  draft.write(file, lines && toUtf8Content(lines.join('\n')), 'revert the changes of the setup')
}

/** Returns the keys that the administrator has set in the [asterisk] section. */
function findManualKeys(file: string, lines: readonly string[]): Set<string> {
  const entries = parseConf(file, lines.filter((line) => !isGenerated(line)).join('\n'), [])
  return new Set(entries.filter(({ section }) => section === 'asterisk').map(({ key }) => key))
}
