/** What only the administrator can provide. Each check returns messages that block the setup. */
import { placeText, sectionsOfType, variableOf } from '../inspect/asterisk-conf.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { Pbx } from '../inspect/pbx.ts'
import { isReadFromFile, sorcerySections, sourcesOf, type ObjectType } from '../inspect/sorcery.ts'

export const checkPrerequisites = (pbx: Pbx, node: NodeConf): string[] => [
  ...checkMode(node),
  ...checkClusterKey(node),
  ...checkEntityId(pbx),
  ...checkIdentifierOrder(pbx),
]

/** Asterisk must read these types from pjsip.conf. It reads sorcery.conf only when it starts. */
export function checkSorcery(pbx: Pbx, types: readonly ObjectType[]): string[] {
  return types
    .filter((type) => !isReadFromFile(pbx, type))
    .map(
      (type) =>
        `Asterisk reads each ${type} from ${sourcesOf(pbx, type).join(' and ')} only: ` +
        `add "${type}=config,pjsip.conf,criteria=type=${type}" to [${sorcerySections[type]}] ` +
        `of ${pbx.pathOf('sorcery.conf')}, and restart Asterisk.`,
    )
}

function checkMode(node: NodeConf): string[] {
  const source = node.chosenAt('mode')
  return node.isOff && source !== undefined ? [`${source}: mode is off. Remove this setting.`] : []
}

function checkClusterKey(node: NodeConf): string[] {
  const isFirstTime = node.sharesCallTargets && !node.isGenerated('password_file')
  if (!isFirstTime || node.keyFile !== undefined) return []
  return [
    `${node.chosenAt('follow')}: call forwarding sends calls to any number, so it needs a cluster ` +
      'key: run "lampfield invite".',
  ]
}

function checkEntityId(pbx: Pbx): string[] {
  if (pbx.running.hasEntityId) return []
  return [
    'Asterisk has no entity ID, and publishes nothing without one: write ' +
      `"entityid = 02:00:00:00:00:01" into [options] of ${pbx.pathOf('asterisk.conf')}, ` +
      'with a different last number on each server, and restart Asterisk.',
  ]
}

/** The node is identified by its address, so `ip` must come before `anonymous`. */
function checkIdentifierOrder(pbx: Pbx): string[] {
  const { identifiers, endpoints } = pbx.running
  const anonymous = identifiers.indexOf('anonymous')
  const isBeforeIp = anonymous >= 0 && anonymous < identifiers.indexOf('ip')
  if (!isBeforeIp || !endpoints.some((name) => /^anonymous(@|$)/.test(name))) return []

  const [global] = sectionsOfType(pbx.readConf('pjsip.conf'), 'global')
  const place = global && variableOf(global, 'endpoint_identifier_order')?.place
  const where = place === undefined ? 'into its global settings of pjsip' : `at ${placeText(place)}`
  const order = identifiers.filter((name) => name !== 'ip').toSpliced(anonymous, 0, 'ip')
  return [
    'Asterisk identifies the node as the endpoint anonymous: ' +
      `write "endpoint_identifier_order=${order.join(',')}" ${where}, and restart Asterisk.`,
  ]
}
