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
import { listedName } from '../inspect/running-asterisk.ts'
import type { Pbx } from '../inspect/pbx.ts'
import { isOnlyInFile, objectTypes } from '../inspect/sorcery.ts'

/** A message names at most this many objects. */
const namesMax = 5

/** Returns messages that block the setup. `before` is pjsip.conf as it is on the disk. */
export function checkNextStart(pbx: Pbx, before: AsteriskConf): string[] {
  const mappings = variablesIn(pbx.readConf('extconfig.conf'), 'settings')
  const realtime = mappings.find(({ name }) => name === 'pjsip.conf')
  if (realtime !== undefined) {
    return [
      `${placeText(realtime.place)}: Asterisk reads pjsip.conf from a database. Enter there what ` +
        '"lampfield asterisk config" prints, and write "mode = bridge" into [asterisk] of ' +
        'lampfield.conf.',
    ]
  }

  const pjsip = pbx.readConf('pjsip.conf')
  const others = (['pjsip_wizard.conf', 'extensions.conf'] as const)
    .filter((parent) => pbx.files.read(pbx.generatedPathOf(parent)) !== undefined)
    .map((parent) => pbx.readConf(parent))
  const errors = new Set([
    ...[pjsip, ...others].flatMap(({ faults }) => faults),
    ...duplicatesIn(pbx, pjsip),
  ])
  return errors.size > 0 ? [...errors] : removedFrom(pbx, before, pjsip)
}

/** Asterisk drops all objects of a type when two have one name. */
function duplicatesIn(pbx: Pbx, { sections }: AsteriskConf): string[] {
  const first = new Map<string, Section>()
  for (const section of sections) {
    const type = variableOf(section, 'type')?.value ?? ''
    if (![...objectTypes, 'aor', 'acl'].includes(type)) continue
    const earlier = first.get(`${type} ${section.name}`)
    first.set(`${type} ${section.name}`, section)
    if (earlier === undefined) continue

    const one = placeText(earlier.place)
    const other = placeText(section.place)
    const theirs = pbx.isGenerated(section.place.file) ? one : other
    const remedy =
      one === other
        ? `${section.place.file} is included twice: remove one #include`
        : `remove the section at ${theirs}`
    return [
      `The ${type} [${section.name}] is defined at ${one} and at ${other}, ` +
        `so Asterisk would start without any ${type}: ${remedy}.`,
    ]
  }
  return []
}

/**
 * What runs and is in no file any more. The reload of the setup would drop it, and no rollback
 * could bring it back.
 */
function removedFrom(pbx: Pbx, before: AsteriskConf, after: AsteriskConf): string[] {
  const wizard = pbx.readConf('pjsip_wizard.conf')
  if (!after.isComplete || !wizard.isComplete) return []

  const loaded = {
    endpoint: pbx.running.endpoints,
    transport: pbx.running.transports.map(({ name }) => listedName(name)),
  }
  const removed = (['endpoint', 'transport'] as const).flatMap((type) => {
    const sections = [
      ...sectionsOfType(before, type),
      ...sectionsOfType(after, type),
      ...sectionsOfType(wizard, 'wizard'),
    ]
    const names = new Set(sections.map(({ name }) => listedName(name)))
    return isOnlyInFile(pbx, type)
      ? loaded[type].filter((name) => !names.has(name)).map((name) => `the ${type} ${name}`)
      : []
  })
  if (removed.length === 0) return []

  const names = removed.slice(0, namesMax).join(', ')
  const more = removed.length > namesMax ? ' and more' : ''
  return [
    `Asterisk runs with ${names}${more}, which ${pbx.pathOf('pjsip.conf')} no longer has. ` +
      'A reload would drop this: write the sections again, or reload pjsip yourself.',
  ]
}
