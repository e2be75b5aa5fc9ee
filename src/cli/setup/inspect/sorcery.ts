/**
 * Where Asterisk takes the objects of pjsip from: pjsip.conf, unless sorcery.conf names another
 * source, such as a database.
 */
import type { Site } from '../plan/config-editor.ts'

/** The section of sorcery.conf for each type of object that the setup writes. */
const sectionNames = {
  transport: 'res_pjsip',
  endpoint: 'res_pjsip',
  auth: 'res_pjsip',
  identify: 'res_pjsip_endpoint_identifier_ip',
  'outbound-publish': 'res_pjsip_outbound_publish',
  'inbound-publication': 'res_pjsip_pubsub',
  'asterisk-publication': 'res_pjsip_publish_asterisk',
} as const

export type ObjectType = keyof typeof sectionNames

export const objectTypes: readonly string[] = Object.keys(sectionNames)

/** Whether Asterisk reads the sections of this type that the setup writes. */
export function isReadFromFile(site: Site, type: ObjectType): boolean {
  const sources = sourcesOf(site, type)
  return sources.length === 0 || sources.some(isFile)
}

/** Whether Asterisk has no other source for this type. */
export const isOnlyInFile = (site: Site, type: ObjectType): boolean =>
  sourcesOf(site, type).every(isFile)

/**
 * Names the lines that make Asterisk read these types from the file. It reads sorcery.conf only
 * when it starts.
 */
export function requireFile(site: Site, types: readonly ObjectType[]): void {
  for (const type of types.filter((each) => !isReadFromFile(site, each))) {
    site.obstacles.push(
      `Asterisk takes each ${type} from ${sourcesOf(site, type).join(' and ')} only: add "${type}=config,pjsip.conf,criteria=type=${type}" ` +
        `to [${sectionNames[type]}] of ${site.at('sorcery.conf')}, and restart Asterisk.`,
    )
  }
}

/** Such as `realtime,ps_endpoints`. */
const sourcesOf = (site: Site, type: ObjectType): string[] =>
  site
    .conf('sorcery.conf')
    .sections.filter(({ name }) => name.startsWith('res_pjsip'))
    .flatMap(({ variables }) =>
      variables.filter(({ name }) => name.split('/')[0] === type).map(({ value }) => value),
    )

const isFile = (source: string): boolean => /^config,\s*pjsip(_lampfield)?\.conf\b/.test(source)
