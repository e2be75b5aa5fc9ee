/** What the setup would change on this server, and what it cannot. Planning asks Asterisk and reads its files, and changes nothing. */
import { pjsipConf, wizardConf } from '../../asterisk/pjsip-conf.ts'
import { addressText, type AsteriskSettings } from '../../asterisk/settings.ts'
import { planAddresses } from './addresses.ts'
import { planAdmission } from './admission.ts'
import { isTrue, placeText, sectionsOfType, variableOf, variablesIn, type AsteriskConf, type Section } from './asterisk-conf.ts'
import { planPassword, planPasswordRemoval, planSwitches } from './follow.ts'
import { planFreepbx } from './freepbx.ts'
import { ownHeader } from './marks.ts'
import { planModules } from './modules.ts'
import type { NodeConf } from './node-conf.ts'
import { shownName, type Survey } from './running.ts'
import { Site } from './site.ts'

export interface Plan {
  /** Its draft has the files, and its obstacles say why the plan cannot be applied. */
  readonly site: Site
  /** Those of the node afterwards. */
  readonly settings: AsteriskSettings
  /** Modules that Asterisk must load. */
  readonly modules: readonly string[]
  /** Asterisk polls its mailboxes, and nobody has said yet whether the servers share their storage. */
  readonly needsStorage: boolean
}

export interface PlanOptions {
  /** Where the node listens for Asterisk now. */
  readonly held: string | undefined
  /** The answer to `needsStorage`. */
  readonly mailboxStorage?: AsteriskSettings['mailboxStorage']
}

/** The section of sorcery.conf that says where each type of object comes from. */
const sorcerySections = {
  transport: 'res_pjsip',
  endpoint: 'res_pjsip',
  auth: 'res_pjsip',
  identify: 'res_pjsip_endpoint_identifier_ip',
  'outbound-publish': 'res_pjsip_outbound_publish',
  'inbound-publication': 'res_pjsip_pubsub',
  'asterisk-publication': 'res_pjsip_publish_asterisk',
} as const

type ObjectType = keyof typeof sorcerySections

export async function makePlan(running: Survey, node: NodeConf, { held, mailboxStorage }: PlanOptions): Promise<Plan> {
  const site = new Site(running)
  const before = site.conf('pjsip.conf')
  const modeSource = node.chosenAt('mode')
  if (node.isOff && modeSource !== undefined) site.obstacles.push(`${modeSource}: mode is off. Remove this setting.`)
  const [withPassword, ofPassword] = planPassword(site, node)
  const modules = planModules(site, withPassword)
  const { sipListen, asterisk, transport, transportConf } = await planAddresses(site, node, held)
  const settings = { ...withPassword, sipListen, asterisk, mailboxStorage: mailboxStorage ?? node.settings.mailboxStorage }

  const hasEndpoint = planEndpoint(site, settings, transport)
  const published = ['outbound-publish', 'inbound-publication', 'asterisk-publication'] as const
  requireFile(site, transportConf === '' ? published : ['transport', ...published])
  const ownTransport = transportConf === '' ? '' : `, by a new UDP transport at ${addressText(asterisk)}`
  site.writePart(
    'pjsip.conf',
    pjsipConf(settings, { transport, hasEndpoint }) + transportConf,
    `exchange states with the node at ${addressText(sipListen)}${ownTransport}`,
  )
  planAdmission(site, settings)
  const ofFreepbx = site.isFreepbx ? await planFreepbx(site, settings) : []
  if (!site.isFreepbx) planSwitches(site, settings)
  checkRestart(site, before)

  const polls = isTrue(variablesIn(site.conf('voicemail.conf'), 'general').findLast(({ name }) => name === 'pollmailboxes')?.value)
  const hasStorage = node.isWritten('mailbox_storage')
  node.write(site.draft, [
    ['mode', 'bridge'],
    ['asterisk', addressText(asterisk)],
    ['sip_listen', addressText(sipListen)],
    ...ofFreepbx,
    ...ofPassword,
    ...(polls || hasStorage ? [['mailbox_storage', settings.mailboxStorage === 'shared' ? 'shared' : 'separate'] as const] : []),
  ])
  return { site, settings, modules, needsStorage: polls && !hasStorage && node.chosenAt('mailbox_storage') === undefined }
}

/** Plans that all of the setup is gone. */
export function makeUndoPlan(running: Survey, node: NodeConf): Site {
  const site = new Site(running)
  site.removeAll()
  node.remove(site.draft)
  planPasswordRemoval(site, node)
  return site
}

/**
 * Returns whether the endpoint of the node stands in pjsip.conf. Where endpoints come from a database, the wizard makes it: a new line in
 * sorcery.conf would count only after a restart of Asterisk.
 */
function planEndpoint(site: Site, settings: AsteriskSettings, transport: string | undefined): boolean {
  const types: ObjectType[] = settings.credentials === undefined ? ['endpoint', 'identify'] : ['endpoint', 'identify', 'auth']
  if (types.every((type) => isInFile(site, type)) || !site.running.modules.has('res_pjsip_config_wizard.so')) {
    site.removePart('pjsip_wizard.conf')
    requireFile(site, types)
    return true
  }
  site.writePart('pjsip_wizard.conf', ownHeader + wizardConf(settings, transport), 'the endpoint of the node, beside those of the database')
  return false
}

/** Where sorcery.conf takes objects of a type from, such as `realtime,ps_endpoints`. None: from pjsip.conf. */
const sourcesOf = (site: Site, type: ObjectType): string[] =>
  site
    .conf('sorcery.conf')
    .sections.filter(({ name }) => name.startsWith('res_pjsip'))
    .flatMap(({ variables }) => variables.filter(({ name }) => name.split('/')[0] === type).map(({ value }) => value))

/** Whether a source reads the sections of the setup. */
const isOurFile = (source: string): boolean => /^config,\s*pjsip(_lampfield)?\.conf\b/.test(source)

function isInFile(site: Site, type: ObjectType): boolean {
  const sources = sourcesOf(site, type)
  return sources.length === 0 || sources.some(isOurFile)
}

/** Names the lines that make Asterisk read these types of objects from the file of the setup. */
function requireFile(site: Site, types: readonly ObjectType[]): void {
  for (const type of types.filter((each) => !isInFile(site, each))) {
    site.obstacles.push(
      `Asterisk takes each ${type} from ${sourcesOf(site, type).join(' and ')} only: add "${type}=config,pjsip.conf,criteria=type=${type}" ` +
        `to [${sorcerySections[type]}] of ${site.at('sorcery.conf')}, and restart Asterisk.`,
    )
  }
}

/** Whether Asterisk would start from the draft with all that it has now. `before` is pjsip.conf as it is on the disk. */
function checkRestart(site: Site, before: AsteriskConf): void {
  const { obstacles, running } = site
  const [pjsip, wizard] = [site.conf('pjsip.conf'), site.conf('pjsip_wizard.conf')]
  const stored = variablesIn(site.conf('extconfig.conf'), 'settings').find(({ name }) => name === 'pjsip.conf')
  if (stored !== undefined) {
    obstacles.push(
      `${placeText(stored.place)}: Asterisk reads pjsip.conf from a database. Enter there what "lampfield asterisk config" prints, and ` +
        `write "mode = bridge" into [asterisk] of lampfield.conf.`,
    )
    return
  }
  const included = (['pjsip_wizard.conf', 'extensions.conf'] as const).filter((name) => site.draft.read(site.partOf(name)) !== undefined)
  const faults = [...pjsip.faults, ...included.flatMap((name) => site.conf(name).faults), ...duplicatesIn(site, pjsip)]
  obstacles.push(...new Set(faults))
  if (faults.length > 0) return

  // A wildcard can include the new file between a section and its further lines.
  const others = (conf: AsteriskConf): Section[] => conf.sections.filter(({ place }) => !site.isPart(place.file))
  const sizes = new Map(
    others(pjsip).map(({ name, place, variables }) => [`${place.file} ${name} ${variables[0]?.value}`, variables.length]),
  )
  const cut = others(before).find(
    ({ name, place, variables }) => (sizes.get(`${place.file} ${name} ${variables[0]?.value}`) ?? Infinity) < variables.length,
  )
  if (cut !== undefined)
    obstacles.push(
      `${placeText(cut.end)} continues the section [${cut.name}] of another file: write "[${cut.name}](+)" at the top of this one.`,
    )

  const lost = (type: 'endpoint' | 'transport', loaded: readonly string[], nameOf: (name: string) => string): string[] => {
    if (!pjsip.isComplete || !wizard.isComplete || !sourcesOf(site, type).every(isOurFile)) return []
    const sections = [...sectionsOfType(before, type), ...sectionsOfType(pjsip, type), ...sectionsOfType(wizard, 'wizard')]
    const names = new Set(sections.map(({ name }) => nameOf(name)))
    return loaded.filter((name) => !names.has(name)).map((name) => `the ${type} ${name}`)
  }
  const missing = [
    ...lost('endpoint', running.endpoints, shownName),
    ...lost(
      'transport',
      running.transports.map(({ name }) => name),
      String,
    ),
  ]
  if (missing.length > 0) {
    obstacles.push(
      `Asterisk runs with ${missing.slice(0, 5).join(', ')}${missing.length > 5 ? ' and more' : ''}, which ${site.at('pjsip.conf')} does not have ` +
        'any longer, and would lose in a reload. Write the sections again, or reload pjsip yourself if they are not needed.',
    )
  }
}

/** Asterisk drops all objects of a type when two have one name. */
function duplicatesIn(site: Site, { sections }: AsteriskConf): string[] {
  const first = new Map<string, Section>()
  for (const section of sections) {
    const type = variableOf(section, 'type')?.value
    const earlier = first.get(`${type} ${section.name}`)
    if (type === undefined || !(type in sorcerySections || type === 'aor' || type === 'acl')) continue
    if (earlier === undefined) first.set(`${type} ${section.name}`, section)
    else {
      const [one, other] = [placeText(earlier.place), placeText(section.place)]
      const remedy =
        one === other
          ? `${section.place.file} is included twice: remove one #include`
          : `remove the section at ${site.isPart(section.place.file) ? one : other}`
      return [`The ${type} [${section.name}] stands at ${one} and at ${other}, so Asterisk would start without any ${type}: ${remedy}.`]
    }
  }
  return []
}
