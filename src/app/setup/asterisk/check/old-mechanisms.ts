/**
 * Detects the state-sharing mechanisms that Lampfield replaces: res_corosync, SIP publication
 * between Asterisk servers, and XMPP. `lampfield asterisk setup` warns about them but continues,
 * because Lampfield still works alongside them.
 */
import { formatSetting } from '../../files/conf-editor.ts'
import { isTrue, formatLocation, findVariable, type Section } from '../inspect/asterisk-conf.ts'
import { isCorosyncActive } from '../inspect/corosync.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { Pbx } from '../inspect/pbx.ts'
import { findDirectPublications } from '../inspect/publications.ts'
import { translateFilters, type TranslatedFilter } from './publication-filters.ts'

const disableStepReference = 'see "Move each server" in the migration guide, step 1'
const filterStepReference = 'see "Prepare" in the migration guide, step 4'

/**
 * Maximum number of pjsip.conf sections named in a warning. Servers that publish states directly to
 * each other have several sections for every peer.
 */
const maxSectionsListed = 6

export const corosyncMessage =
  'Asterisk shares states through res_corosync. Used together with Lampfield, this module turns lamps off ' +
  'whenever corosync stops.'

/**
 * Returns a warning for each older state-sharing mechanism that Asterisk still uses, with
 * instructions for disabling it.
 */
export async function checkOldMechanisms(pbx: Pbx, nodeConf: NodeConf): Promise<string[]> {
  return [...(await checkCorosync(pbx)), ...checkPublications(pbx, nodeConf), ...checkXmpp(pbx)]
}

async function checkCorosync(pbx: Pbx): Promise<string[]> {
  if (!(await isCorosyncActive())) return []

  const remedy = pbx.isFreepbx
    ? 'Exclude res_corosync.so in Admin > Asterisk Modules'
    : `Add "noload => res_corosync.so" to ${pbx.pathOf('modules.conf')}, remove any line that ` +
      'loads or requires the module'
  return [`${corosyncMessage} ${remedy}, and restart Asterisk (${disableStepReference}).`]
}

function checkPublications(pbx: Pbx, nodeConf: NodeConf): string[] {
  const publications = findDirectPublications(pbx, nodeConf.settings.name)
  const sections = [...publications.inbound, ...publications.outbound]
  if (sections.length === 0) return []

  return [
    `Asterisk shares states by SIP publication: ${formatSectionList(sections)}. Keep those ` +
      'that serve a proxy or a monitor. If Lampfield replaces them, remove these sections ' +
      `and their inbound-publication sections, and restart Asterisk (${disableStepReference}).`,
    ...describeFilters(translateFilters(publications), nodeConf),
  ]
}

function describeFilters(filters: readonly TranslatedFilter[], nodeConf: NodeConf): string[] {
  const warnings: string[] = []

  const lines = filters.flatMap(({ setting, pattern }) =>
    pattern === undefined ? [] : `  ${formatSetting(setting, pattern)}`,
  )
  if (lines.length > 0) {
    const advice =
      'The publications share only some states. If Lampfield replaces them, and should share no more, ' +
      `add the following lines to [asterisk] of ${nodeConf.file} before you remove the sections (${filterStepReference}):`
    warnings.push([advice, ...lines].join('\n'))
  }

  const widenedSettings = filters
    .filter(({ differsByPeer }) => differsByPeer)
    .map(({ setting }) => setting)
  if (widenedSettings.length > 0) {
    warnings.push(
      'The publications have different filters for different servers, but a Lampfield filter ' +
        `applies to all servers. Review ${widenedSettings.join(', ')}: whatever passed for one server ` +
        'will pass for all.',
    )
  }
  return warnings
}

function checkXmpp(pbx: Pbx): string[] {
  if (!pbx.running.modules.has('res_xmpp.so')) return []

  // Skip [general], because Asterisk only accepts `distribute_events` in the section of an XMPP
  // client.
  const clients = pbx
    .readConf('xmpp.conf')
    .sections.filter(({ name }) => name.toLowerCase() !== 'general')
  const locations = clients.flatMap((client) => {
    const option = findVariable(client, 'distribute_events')
    return option !== undefined && isTrue(option.value) ? formatLocation(option.location) : []
  })
  if (locations.length === 0) return []

  return [
    'Asterisk shares states through XMPP. Set "distribute_events = no" at ' +
      `${[...new Set(locations)].join(', ')}, and restart Asterisk (${disableStepReference}).`,
  ]
}

function formatSectionList(sections: readonly Section[]): string {
  const listed = sections
    .slice(0, maxSectionsListed)
    .map(({ name, location }) => `[${name}] at ${formatLocation(location)}`)
  const moreSuffix =
    sections.length > maxSectionsListed ? ` and ${sections.length - maxSectionsListed} more` : ''
  return listed.join(', ') + moreSuffix
}
