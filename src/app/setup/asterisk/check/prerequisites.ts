/**
 * Checks the prerequisites that `lampfield asterisk setup` cannot fix by itself, such as Asterisk
 * having an entity ID. Each check returns messages that block the setup until the administrator has
 * acted on them.
 */
import { formatLocation, sectionsOfType, findVariable } from '../inspect/asterisk-conf.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { Pbx } from '../inspect/pbx.ts'
import {
  isReadFromFile,
  sorcerySections,
  sorcerySourcesOf,
  type SorceryObjectType,
} from '../inspect/sorcery.ts'

export const checkPrerequisites = (pbx: Pbx, nodeConf: NodeConf): string[] => [
  ...checkMode(nodeConf),
  ...checkEntityId(pbx),
  ...checkIdentifierOrder(pbx),
]

/**
 * Returns a message for each of the given PJSIP object types that Asterisk does not read from
 * pjsip.conf. The setup cannot fix this itself, because a change to sorcery.conf needs a restart of
 * Asterisk.
 */
export function checkSorcery(pbx: Pbx, types: readonly SorceryObjectType[]): string[] {
  return types
    .filter((type) => !isReadFromFile(pbx, type))
    .map(
      (type) =>
        `Asterisk reads each ${type} from ${sorcerySourcesOf(pbx, type).join(' and ')} only: ` +
        `add "${type}=config,pjsip.conf,criteria=type=${type}" to [${sorcerySections[type]}] ` +
        `of ${pbx.pathOf('sorcery.conf')}, and restart Asterisk.`,
    )
}

function checkMode(nodeConf: NodeConf): string[] {
  const source = nodeConf.manualSourceOf('mode')
  return nodeConf.isOff && source !== undefined
    ? [`${source}: mode is off. Remove this setting.`]
    : []
}

function checkEntityId(pbx: Pbx): string[] {
  if (pbx.running.hasEntityId) return []
  return [
    'Asterisk has no entity ID, and publishes nothing without one: write ' +
      `"entityid = 02:00:00:00:00:01" into [options] of ${pbx.pathOf('asterisk.conf')}, ` +
      'with a different last number on each server, and restart Asterisk.',
  ]
}

/**
 * Checks that Asterisk tries the `ip` endpoint identifier before `anonymous`. The node is
 * identified by its IP address, and would otherwise be matched to the anonymous endpoint.
 */
function checkIdentifierOrder(pbx: Pbx): string[] {
  const { endpointIdentifierOrder, endpoints } = pbx.running
  const anonymousIndex = endpointIdentifierOrder.indexOf('anonymous')
  const isBeforeIp = anonymousIndex >= 0 && anonymousIndex < endpointIdentifierOrder.indexOf('ip')
  if (!isBeforeIp || !endpoints.some((name) => /^anonymous(@|$)/.test(name))) return []

  const [globalSection] = sectionsOfType(pbx.readConf('pjsip.conf'), 'global')
  const location =
    globalSection && findVariable(globalSection, 'endpoint_identifier_order')?.location
  const locationPhrase =
    location === undefined ? 'into its global pjsip settings' : `at ${formatLocation(location)}`
  const order = endpointIdentifierOrder
    .filter((name) => name !== 'ip')
    .toSpliced(anonymousIndex, 0, 'ip')
  return [
    'Asterisk identifies the node as the endpoint anonymous: ' +
      `write "endpoint_identifier_order=${order.join(',')}" ${locationPhrase}, and restart Asterisk.`,
  ]
}
