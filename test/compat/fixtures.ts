/**
 * Lists the _fixtures_: files that earlier releases wrote, which today's code must be able to read.
 * There is one fixture for each format, not for each release.
 *
 * - `data-RELEASE` is the data directory of a node. `data-RELEASE-absent` is that of a second
 *   server, which missed the last writes of the first.
 * - `bridge-RELEASE` has the journals of the Asterisk bridge.
 *
 * `formats.test.ts` fails when today's files differ in format from the last row's fixtures.
 */
import { cpSync, mkdtempSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { ClassicLevel } from 'classic-level'

/** Each row applies from its release until the release of the next row. */
export const fixtures = [
  { since: '0.1', data: '0.1', bridge: undefined },
  // The records are JSON.
  { since: '0.2', data: '0.2', bridge: undefined },
  // The store has a FORMAT file, and the lasting values of other servers.
  { since: '0.3', data: '0.3', bridge: undefined },
  // Values can expire.
  { since: '0.4', data: '0.4', bridge: undefined },
  // Lasting values have dots, and each channel has a causal context.
  { since: '0.5', data: '0.5', bridge: undefined },
  // Records have checksums.
  { since: '0.6', data: '0.6', bridge: '0.6' },
  // The store has a CLAIM file. This fixture also has a long time to live without a deadline.
  { since: '0.7', data: '1.1', bridge: '0.6' },
  // A value with a long time to live has a deadline on the running clock.
  { since: '1.2', data: '1.5', bridge: '0.6' },
  // The journal of mailboxes records the lamps that the node has lit.
  { since: '1.6', data: '1.5', bridge: '1.6' },
  // A known server has the number of its incarnation.
  { since: '2.0', data: '2.0', bridge: '1.6' },
  // The store has hashes of its cluster keys.
  { since: '3.0', data: '3.0', bridge: '1.6' },
  // The record `ports` is no longer written.
  { since: '5.0', data: '5.0', bridge: '1.6' },
] as const

/** The releases that have a `bridge-*` folder. */
export const bridgeFixtures: readonly string[] = [
  ...new Set(fixtures.flatMap(({ bridge }) => bridge ?? [])),
]

/**
 * Describes the format of a data directory, as a set of lines: one for each of Lampfield's files in
 * the store, one for the format number, and one for each kind of record with its JSON types.
 */
export async function formatOfData(directory: string, scratch: string): Promise<Set<string>> {
  // Open a copy below `scratch`, because LevelDB rewrites the files of a store that it opens.
  const store = mkdtempSync(join(scratch, 'store-'))
  cpSync(join(directory, 'store'), store, { recursive: true })

  const isLevelFile = /^(\d+\.\w+|MANIFEST-\d+|CURRENT|LOCK|LOG.*)$/
  const files = [...readdirSync(directory), ...readdirSync(store)]
  const lines = files.filter((name) => !isLevelFile.test(name)).map((name) => `file ${name}`)
  lines.push(`format ${JSON.parse(readFileSync(join(store, 'FORMAT'), 'utf8')).format}`)

  const level = new ClassicLevel(store)
  for (const [name, text] of await level.iterator().all()) {
    const [kind] = name.split('/')
    const checksumLength = text.length - text.trimEnd().length
    lines.push(`record ${kind}: ${typeOf(JSON.parse(text))}, checksum of ${checksumLength}`)
  }
  await level.close()
  return new Set(lines)
}

/** Describes the format of the bridge's journals, as one line for each kind of line in a file. */
export function formatOfJournals(directory: string): Set<string> {
  const format = new Set<string>()
  for (const file of readdirSync(directory)) {
    for (const line of readFileSync(join(directory, file), 'utf8').trimEnd().split('\n')) {
      // A line is a JSON document, or a sign with a key and optionally a tab and a JSON document.
      const [, sign = '', key = '', json] = /^(?:([^{])([^\t]*)\t?)?(.+)?$/.exec(line)!
      const words = key.replaceAll(/\S+/g, 'WORD')
      format.add(`${file}: ${sign}${words} ${json === undefined ? '' : typeOf(JSON.parse(json))}`)
    }
  }
  return format
}

/** Describes a JSON value without its content, such as `[string, {time: number}]`. */
function typeOf(value: unknown): string {
  if (value === null) return 'null'
  if (Array.isArray(value)) return `[${value.map(typeOf).join(', ')}]`
  if (typeof value !== 'object') return typeof value

  const fields = Object.entries(value).map(([name, item]) => `${name}: ${typeOf(item)}`)
  return `{${fields.sort().join(', ')}}`
}
