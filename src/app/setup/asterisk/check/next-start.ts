/**
 * Checks the configuration that `lampfield asterisk setup` is about to write for problems, such as
 * a broken include or a duplicate section, that would make Asterisk lose PJSIP endpoints or other
 * objects at its next start. A successful reload does not rule these out, because Asterisk retains
 * the old objects when a reload hits an error.
 */
import {
  formatLocation,
  sectionsOfType,
  findVariable,
  variablesIn,
  type AsteriskConf,
  type Section,
} from '../inspect/asterisk-conf.ts'
import { listedNameOf } from '../inspect/running-asterisk.ts'
import type { Pbx } from '../inspect/pbx.ts'
import { isOnlyInFile, sorceryObjectTypes } from '../inspect/sorcery.ts'

/** Maximum number of PJSIP objects named in one message. */
const maxNamesShown = 5

/**
 * Returns the problems that would make Asterisk lack PJSIP objects, such as endpoints, once the
 * setup reloads PJSIP or Asterisk restarts. Each problem blocks the setup. `before` is pjsip.conf
 * as it is on disk, without the planned changes.
 */
export function checkNextStart(pbx: Pbx, before: AsteriskConf): string[] {
  const mappings = variablesIn(pbx.readConf('extconfig.conf'), 'settings')
  const realtimeMapping = mappings.find(({ name }) => name === 'pjsip.conf')
  if (realtimeMapping !== undefined) {
    return [
      `${formatLocation(realtimeMapping.location)}: Asterisk reads pjsip.conf from a database. Add to the database what ` +
        '"lampfield asterisk config" prints, and write "mode = bridge" into [asterisk] of ' +
        'lampfield.conf.',
    ]
  }

  const pjsip = pbx.readConf('pjsip.conf')
  const otherConfs = (['pjsip_wizard.conf', 'extensions.conf'] as const)
    .filter((parent) => pbx.files.read(pbx.generatedPathOf(parent)) !== undefined)
    .map((parent) => pbx.readConf(parent))
  const errors = new Set([
    ...[pjsip, ...otherConfs].flatMap(({ errors }) => errors),
    ...checkDuplicateSections(pbx, pjsip),
  ])
  return errors.size > 0 ? [...errors] : checkRemovedObjects(pbx, before, pjsip)
}

/**
 * Reports two PJSIP sections with the same type and name, because a duplicate makes Asterisk drop
 * all objects of that type.
 */
function checkDuplicateSections(pbx: Pbx, { sections }: AsteriskConf): string[] {
  const sectionsByTypeAndName = new Map<string, Section>()
  for (const section of sections) {
    const type = findVariable(section, 'type')?.value ?? ''
    if (![...sorceryObjectTypes, 'aor', 'acl'].includes(type)) continue
    const earlier = sectionsByTypeAndName.get(`${type} ${section.name}`)
    sectionsByTypeAndName.set(`${type} ${section.name}`, section)
    if (earlier === undefined) continue

    const earlierLocation = formatLocation(earlier.location)
    const laterLocation = formatLocation(section.location)
    const administratorLocation = pbx.isGenerated(section.location.file)
      ? earlierLocation
      : laterLocation
    const remedy =
      earlierLocation === laterLocation
        ? `${section.location.file} is included twice: remove one #include`
        : `remove the section at ${administratorLocation}`
    return [
      `The ${type} [${section.name}] is defined at ${earlierLocation} and at ${laterLocation}, ` +
        `so Asterisk would start without any ${type}: ${remedy}.`,
    ]
  }
  return []
}

/**
 * Reports endpoints and transports that are still loaded in Asterisk although someone has removed
 * them from the configuration files. The setup's PJSIP reload would drop these objects, and a
 * rollback could not bring them back.
 */
function checkRemovedObjects(pbx: Pbx, before: AsteriskConf, after: AsteriskConf): string[] {
  const wizard = pbx.readConf('pjsip_wizard.conf')
  if (!after.isComplete || !wizard.isComplete) return []

  const loaded = {
    endpoint: pbx.running.endpoints,
    transport: pbx.running.transports.map(({ name }) => listedNameOf(name)),
  }
  const removed = (['endpoint', 'transport'] as const).flatMap((type) => {
    const sections = [
      ...sectionsOfType(before, type),
      ...sectionsOfType(after, type),
      ...sectionsOfType(wizard, 'wizard'),
    ]
    const names = new Set(sections.map(({ name }) => listedNameOf(name)))
    return isOnlyInFile(pbx, type)
      ? loaded[type].filter((name) => !names.has(name)).map((name) => `the ${type} ${name}`)
      : []
  })
  if (removed.length === 0) return []

  const names = removed.slice(0, maxNamesShown).join(', ')
  const moreSuffix = removed.length > maxNamesShown ? ' and more' : ''
  return [
    `Asterisk runs with ${names}${moreSuffix}, which ${pbx.pathOf('pjsip.conf')} no longer has. ` +
      'A reload would remove what is missing from the file: restore the sections, or reload pjsip yourself.',
  ]
}
