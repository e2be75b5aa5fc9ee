/**
 * Translates the filters of SIP publications into settings of the node. The node names directions
 * from its own side: what Asterisk publishes comes "in", and what Asterisk accepts goes "out".
 */
import { decodeText } from '../../../user-io/text-file.ts'
import { isTrue, findVariable, type Section } from '../inspect/asterisk-conf.ts'
import { publicationEvents, type OldPublications } from '../inspect/publications.ts'

export interface TranslatedFilter {
  /** The name of a setting in [asterisk]. */
  readonly setting: string
  /** The value as it is written in lampfield.conf. Undefined if all states pass. */
  readonly pattern: string | undefined
  /** Whether the peers had different filters. The pattern then matches what any of them matched. */
  readonly differsByPeer: boolean
}

const matchAll = '.*'
/** No device or mailbox has an empty name. */
const matchNone = '^$'

const stateKinds = [
  { kind: 'devices', option: 'device_state' },
  { kind: 'mailboxes', option: 'mailbox_state' },
] as const

export function translateFilters(publications: OldPublications): TranslatedFilter[] {
  const { inbound, outbound, isComplete } = publications

  return stateKinds.flatMap(({ kind, option }) => {
    const publishedFilters = outbound
      .filter((section) => findVariable(section, 'event')?.value === publicationEvents[kind])
      .map((section) => readFilter(section, `@${option}_filter`))
    const acceptedFilters = inbound.map((section) =>
      isTrue(findVariable(section, option)?.value)
        ? readFilter(section, `${option}_filter`)
        : matchNone,
    )

    return [
      mergeFilters(`${kind}_in`, publishedFilters, { isComplete }),
      mergeFilters(`${kind}_out`, acceptedFilters, { isComplete }),
    ]
  })
}

/** Asterisk treats an empty filter as no filter. */
function readFilter(section: Section, option: string): string {
  const bytes = Buffer.from(findVariable(section, option)?.value ?? '', 'latin1')
  return decodeText(bytes).text || matchAll
}

function mergeFilters(
  setting: string,
  filters: readonly string[],
  { isComplete }: Pick<OldPublications, 'isComplete'>,
): TranslatedFilter {
  const distinct = [...new Set(filters)]
  const differsByPeer = distinct.length > 1
  const nonBlockingFilters = distinct.filter((filter) => filter !== matchNone)

  if (nonBlockingFilters.includes(matchAll)) return { setting, pattern: undefined, differsByPeer }
  if (nonBlockingFilters.length > 0) {
    return { setting, pattern: escapeValue(nonBlockingFilters.join('|')), differsByPeer }
  }
  // A section that the setup cannot see may share these states, so do not advise blocking them.
  return { setting, pattern: isComplete ? matchNone : undefined, differsByPeer }
}

/** In lampfield.conf, a semicolon begins a comment, and so does a `#` at the start of a word. */
function escapeValue(pattern: string): string {
  return pattern.replaceAll(';', '\\;').replaceAll(/(?<=^|\s)#/g, '\\x23')
}
