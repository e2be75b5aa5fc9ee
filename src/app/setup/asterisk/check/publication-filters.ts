/**
 * Helps to migrate Asterisk servers that publish states directly to each other over SIP. Their
 * filters in pjsip.conf are translated into Lampfield settings, which `lampfield asterisk setup`
 * suggests to the administrator.
 *
 * "In" and "out" are from the node's point of view: `devices_in` filters states from Asterisk to
 * the node, and `devices_out` filters states from the node to Asterisk.
 */
import { decodeUnicode } from '../../../../engine/model/text.ts'
import { isTrue, findVariable, type Section } from '../inspect/asterisk-conf.ts'
import { publicationEvents, type DirectPublications } from '../inspect/publications.ts'

export interface TranslatedFilter {
  /** Name of the setting in the [asterisk] section of lampfield.conf, such as `devices_in`. */
  readonly setting: string
  /**
   * The setting's value: a regular expression for device or mailbox names. Undefined if all states
   * should pass.
   */
  readonly pattern: string | undefined
  /**
   * Whether pjsip.conf has different filters for different peer servers. Lampfield has only one
   * filter for all servers, so `pattern` is then the union of the per-server filters.
   */
  readonly differsByPeer: boolean
}

const matchAll = '.*'
/** A pattern that blocks all states, because no device or mailbox has an empty name. */
const matchNone = '^$'

const stateKinds = [
  { kind: 'devices', option: 'device_state' },
  { kind: 'mailboxes', option: 'mailbox_state' },
] as const

export function translateFilters(publications: DirectPublications): TranslatedFilter[] {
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

/**
 * Returns the filter in a section's option. A missing or empty filter matches everything, as it
 * does in Asterisk. A byte that is not UTF-8 cannot be written in lampfield.conf, so it becomes a
 * dot, which matches any character.
 */
function readFilter(section: Section, option: string): string {
  const bytes = Buffer.from(findVariable(section, option)?.value ?? '', 'latin1')
  return decodeUnicode(bytes).replaceAll('\ufffd', '.') || matchAll
}

function mergeFilters(
  setting: string,
  filters: readonly string[],
  { isComplete }: Pick<DirectPublications, 'isComplete'>,
): TranslatedFilter {
  const distinct = [...new Set(filters)]
  const differsByPeer = distinct.length > 1
  const nonBlockingFilters = distinct.filter((filter) => filter !== matchNone)

  if (nonBlockingFilters.includes(matchAll)) return { setting, pattern: undefined, differsByPeer }
  if (nonBlockingFilters.length > 0) {
    return { setting, pattern: escapeValue(nonBlockingFilters.join('|')), differsByPeer }
  }
  // The existing pjsip.conf shares no states of this kind in this direction, so suggest a filter
  // that blocks them all. Suggest no filter if part of the configuration comes from a database or
  // an `#exec`, because a section that the setup cannot see may share such states.
  return { setting, pattern: isComplete ? matchNone : undefined, differsByPeer }
}

/** A `#` at the start of a word would begin a comment in lampfield.conf. */
function escapeValue(pattern: string): string {
  return pattern.replaceAll(/(?<=^|\s)#/g, '\\x23')
}
