/**
 * Finds the mechanisms that Lampfield replaces: res_corosync, SIP publication between Asterisk
 * servers, and XMPP. They never block the setup, because states still flow beside them.
 */
import { isTrue, placeText, variableOf, type Section } from '../inspect/asterisk-conf.ts'
import { isCorosyncActive } from '../inspect/corosync.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { Pbx } from '../inspect/pbx.ts'
import { findOldPublications } from '../inspect/publications.ts'
import { translateFilters, type TranslatedFilter } from './publication-filters.ts'

const disableStep = 'see "Move each server" in the migration guide, step 1'
const filterStep = 'see "Prepare" in the migration guide, step 4'

/** A full mesh has several sections for each other server, so a message lists only this many. */
const listedMax = 6

export const corosyncMessage =
  'Asterisk shares states through res_corosync. Beside Lampfield, this module turns lamps off ' +
  'whenever corosync stops.'

/** Returns a warning for each mechanism that is in use, with the way to disable it. */
export async function checkOldMechanisms(pbx: Pbx, node: NodeConf): Promise<string[]> {
  return [...(await checkCorosync(pbx)), ...checkPublications(pbx, node), ...checkXmpp(pbx)]
}

async function checkCorosync(pbx: Pbx): Promise<string[]> {
  if (!(await isCorosyncActive())) return []

  const remedy = pbx.isFreepbx
    ? 'Exclude res_corosync.so in Admin > Asterisk Modules'
    : `Add "noload => res_corosync.so" to ${pbx.pathOf('modules.conf')}, remove any line that ` +
      'loads or requires the module'
  return [`${corosyncMessage} ${remedy}, and restart Asterisk (${disableStep}).`]
}

function checkPublications(pbx: Pbx, node: NodeConf): string[] {
  const publications = findOldPublications(pbx, node.settings.name)
  const sections = [...publications.inbound, ...publications.outbound]
  if (sections.length === 0) return []

  return [
    `Asterisk shares states by SIP publication: ${listSections(sections)}. Remove these sections ` +
      `and their inbound-publication sections, and restart Asterisk (${disableStep}).`,
    ...describeFilters(translateFilters(publications), node),
  ]
}

function describeFilters(filters: readonly TranslatedFilter[], node: NodeConf): string[] {
  const warnings: string[] = []

  const lines = filters.flatMap(({ setting, pattern }) =>
    pattern === undefined ? [] : `  ${setting} = ${pattern}`,
  )
  if (lines.length > 0) {
    const advice =
      'The publications share only some states. To keep these limits, add the following lines ' +
      `to [asterisk] of ${node.file} before you remove the sections (${filterStep}):`
    warnings.push([advice, ...lines].join('\n'))
  }

  const widened = filters.filter(({ differsByPeer }) => differsByPeer).map(({ setting }) => setting)
  if (widened.length > 0) {
    warnings.push(
      'The publications have different filters for different servers, but a filter of Lampfield ' +
        `applies to all servers. Review ${widened.join(', ')}: whatever passed for one server ` +
        'will pass for all.',
    )
  }
  return warnings
}

function checkXmpp(pbx: Pbx): string[] {
  if (!pbx.running.modules.has('res_xmpp.so')) return []

  // This is an option of each client. Asterisk does not accept it in [general].
  const clients = pbx
    .readConf('xmpp.conf')
    .sections.filter(({ name }) => name.toLowerCase() !== 'general')
  const places = clients.flatMap((client) => {
    const option = variableOf(client, 'distribute_events')
    return option !== undefined && isTrue(option.value) ? placeText(option.place) : []
  })
  if (places.length === 0) return []

  return [
    'Asterisk shares states through XMPP. Set "distribute_events = no" at ' +
      `${[...new Set(places)].join(', ')}, and restart Asterisk (${disableStep}).`,
  ]
}

function listSections(sections: readonly Section[]): string {
  const listed = sections
    .slice(0, listedMax)
    .map(({ name, place }) => `[${name}] at ${placeText(place)}`)
  const more = sections.length > listedMax ? ` and ${sections.length - listedMax} more` : ''
  return listed.join(', ') + more
}
