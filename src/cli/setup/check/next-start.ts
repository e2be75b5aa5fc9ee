/**
 * Whether Asterisk would start from the draft with all that it has now. A reload does not show it,
 * because it keeps the old objects.
 */
import {
  placeText,
  sectionsOfType,
  variableOf,
  variablesIn,
  type AsteriskConf,
  type Section,
} from '../inspect/asterisk-conf.ts'
import { shownName } from '../inspect/running-asterisk.ts'
import type { Site } from '../plan/config-editor.ts'
import { isOnlyInFile, objectTypes } from '../inspect/sorcery.ts'

/** So many objects are named. */
const namesMax = 5

/** Adds the obstacles that it finds. `before` is pjsip.conf as it is on the disk. */
export function checkNextStart(site: Site, before: AsteriskConf): void {
  const stored = variablesIn(site.conf('extconfig.conf'), 'settings').find(
    ({ name }) => name === 'pjsip.conf',
  )
  if (stored !== undefined) {
    site.obstacles.push(
      `${placeText(stored.place)}: Asterisk reads pjsip.conf from a database. Enter there what "lampfield asterisk config" prints, and ` +
        `write "mode = bridge" into [asterisk] of lampfield.conf.`,
    )
    return
  }
  const pjsip = site.conf('pjsip.conf')
  const others = (['pjsip_wizard.conf', 'extensions.conf'] as const).filter(
    (name) => site.draft.read(site.partOf(name)) !== undefined,
  )
  const faults = [
    ...pjsip.faults,
    ...others.flatMap((name) => site.conf(name).faults),
    ...duplicatesIn(site, pjsip),
  ]
  site.obstacles.push(...new Set(faults.length > 0 ? faults : removedFrom(site, before, pjsip)))
}

/** Asterisk drops all objects of a type when two have one name. */
function duplicatesIn(site: Site, { sections }: AsteriskConf): string[] {
  const first = new Map<string, Section>()
  for (const section of sections) {
    const type = variableOf(section, 'type')?.value ?? ''
    if (![...objectTypes, 'aor', 'acl'].includes(type)) continue
    const earlier = first.get(`${type} ${section.name}`)
    first.set(`${type} ${section.name}`, section)
    if (earlier === undefined) continue
    const one = placeText(earlier.place)
    const other = placeText(section.place)
    const theirs = site.isPart(section.place.file) ? one : other
    const remedy =
      one === other
        ? `${section.place.file} is included twice: remove one #include`
        : `remove the section at ${theirs}`
    return [
      `The ${type} [${section.name}] stands at ${one} and at ${other}, so Asterisk would start without any ${type}: ${remedy}.`,
    ]
  }
  return []
}

/**
 * What runs and is in no file any more. The reload of the setup would drop it, and no rollback
 * could bring it back.
 */
function removedFrom(site: Site, before: AsteriskConf, after: AsteriskConf): string[] {
  const wizard = site.conf('pjsip_wizard.conf')
  if (!after.isComplete || !wizard.isComplete) return []
  const loaded = {
    endpoint: site.running.endpoints,
    transport: site.running.transports.map(({ name }) => shownName(name)),
  }
  const removed = (['endpoint', 'transport'] as const).flatMap((type) => {
    const sections = [
      ...sectionsOfType(before, type),
      ...sectionsOfType(after, type),
      ...sectionsOfType(wizard, 'wizard'),
    ]
    const names = new Set(sections.map(({ name }) => shownName(name)))
    return isOnlyInFile(site, type)
      ? loaded[type].filter((name) => !names.has(name)).map((name) => `the ${type} ${name}`)
      : []
  })
  if (removed.length === 0) return []
  return [
    `Asterisk runs with ${removed.slice(0, namesMax).join(', ')}${removed.length > namesMax ? ' and more' : ''}, which ` +
      `${site.at('pjsip.conf')} no longer has. A reload would drop this: write the sections again, or reload pjsip yourself.`,
  ]
}
