/** Plans the lines of the setup in lampfield.conf. What the administrator has set stays. */
import { readConf } from '../../configuration/conf-file.ts'
import { inUtf8, type Draft } from '../../files/draft.ts'
import { linesOf, type NodeConf } from '../inspect/node-conf.ts'
import { appended, isMarked, marked, unmarked } from '../marks.ts'

/** A line of the section [asterisk]. */
export type NodeSetting = readonly [key: string, value: string]

const isHeader = (line: string): boolean => /^\s*\[asterisk\]/i.test(line)
const isGenerated = (line: string): boolean => isMarked(line) && !isHeader(line)

/** Replaces the earlier settings of the setup. The file is in UTF-8 afterwards. */
export function planNodeSettings(
  draft: Draft,
  { file }: NodeConf,
  settings: readonly NodeSetting[],
): void {
  const current = linesOf(draft, file)
  const chosen = chosenKeys(file, current)
  const wanted = settings
    .filter(([key]) => !chosen.has(key))
    .map(([key, value]) => `${key} = ${value}`)
  const generated = wanted.map(marked)
  if (generated.toSorted().join('\n') === current.filter(isGenerated).sort().join('\n')) return

  const others = current.filter((line) => !isGenerated(line))
  const lines = others.some(isHeader) ? others : appended(others, marked('[asterisk]'))
  const content = lines.toSpliced(lines.findIndex(isHeader) + 1, 0, ...generated).join('\n')

  const added = wanted.filter((line) => !current.includes(marked(line))).map((line) => `"${line}"`)
  const reason =
    added.length > 0 ? `set ${added.join(', ')} in [asterisk]` : 'remove lines from [asterisk]'
  draft.write(file, inUtf8(content), reason)
}

export function planNodeSettingsRemoval(draft: Draft, { file, isSetUp }: NodeConf): void {
  if (!isSetUp) return

  // The settings of the administrator still need the header of their section.
  const current = linesOf(draft, file)
  const needsHeader = chosenKeys(file, current).size > 0
  const lines = unmarked(
    current.map((line) => (needsHeader && line === marked('[asterisk]') ? '[asterisk]' : line)),
  )
  draft.write(file, lines && inUtf8(lines.join('\n')), 'revert the changes of the setup')
}

/** The keys that the administrator has set in [asterisk]. */
function chosenKeys(file: string, lines: readonly string[]): Set<string> {
  const entries = readConf(file, lines.filter((line) => !isGenerated(line)).join('\n'), [])
  return new Set(entries.filter(({ section }) => section === 'asterisk').map(({ key }) => key))
}
