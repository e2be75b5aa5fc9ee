/**
 * Where Asterisk takes the objects of pjsip from: pjsip.conf, unless sorcery.conf names another
 * source, such as a database.
 */
import type { Pbx } from './pbx.ts'

/** The section of sorcery.conf for each type of object that the setup writes. */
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

/** Whether Asterisk reads the sections of this type that the setup writes. */
export function isReadFromFile(pbx: Pbx, type: SorceryObjectType): boolean {
  const sources = sorcerySourcesOf(pbx, type)
  return sources.length === 0 || sources.some(isFileSource)
}

/** Whether Asterisk has no other source for this type. */
export const isOnlyInFile = (pbx: Pbx, type: SorceryObjectType): boolean =>
  sorcerySourcesOf(pbx, type).every(isFileSource)

/** Such as `realtime,ps_endpoints`. */
export const sorcerySourcesOf = (pbx: Pbx, type: SorceryObjectType): string[] =>
  pbx
    .readConf('sorcery.conf')
    .sections.filter(({ name }) => name.startsWith('res_pjsip'))
    .flatMap(({ variables }) =>
      variables.filter(({ name }) => name.split('/')[0] === type).map(({ value }) => value),
    )

const isFileSource = (source: string): boolean =>
  /^config,\s*pjsip(_lampfield)?\.conf\b/.test(source)
