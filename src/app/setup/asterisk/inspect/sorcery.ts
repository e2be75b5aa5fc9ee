/**
 * Determines where Asterisk loads each type of PJSIP object from. The source is pjsip.conf unless
 * sorcery.conf, which configures Asterisk's storage layer, names another one such as a database.
 */
import type { Pbx } from './pbx.ts'

/**
 * For each PJSIP object type that the setup writes, the section of sorcery.conf that says where
 * Asterisk loads that type from.
 */
export const sorcerySections = {
  transport: 'res_pjsip',
  endpoint: 'res_pjsip',
  auth: 'res_pjsip',
  identify: 'res_pjsip_endpoint_identifier_ip',
  'outbound-publish': 'res_pjsip_outbound_publish',
  'inbound-publication': 'res_pjsip_pubsub',
  'asterisk-publication': 'res_pjsip_publish_asterisk',
} as const

export type SorceryObjectType = keyof typeof sorcerySections

export const sorceryObjectTypes: readonly string[] = Object.keys(sorcerySections)

/**
 * Whether Asterisk loads objects of this type from pjsip.conf, and will therefore see the ones that
 * the setup writes.
 */
export function isReadFromFile(pbx: Pbx, type: SorceryObjectType): boolean {
  const sources = sorcerySourcesOf(pbx, type)
  return sources.length === 0 || sources.some(isFileSource)
}

/** Whether pjsip.conf and its includes are Asterisk's only source for objects of this type. */
export const isOnlyInFile = (pbx: Pbx, type: SorceryObjectType): boolean =>
  sorcerySourcesOf(pbx, type).every(isFileSource)

/**
 * Returns the sources that sorcery.conf configures for an object type, such as
 * `realtime,ps_endpoints`.
 */
export const sorcerySourcesOf = (pbx: Pbx, type: SorceryObjectType): string[] =>
  pbx
    .readConf('sorcery.conf')
    .sections.filter(({ name }) => name.startsWith('res_pjsip'))
    .flatMap(({ variables }) =>
      variables.filter(({ name }) => name.split('/')[0] === type).map(({ value }) => value),
    )

const isFileSource = (source: string): boolean =>
  /^config,\s*pjsip(_lampfield)?\.conf\b/.test(source)
