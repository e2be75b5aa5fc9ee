/** Whether a pickup can reach another FreePBX server. It needs a trunk with from-internal. */
import { sectionsOfType, variableOf, variablesIn, type Section } from '../inspect/asterisk-conf.ts'
import type { Pickup } from '../inspect/freepbx.ts'
import type { Pbx } from '../inspect/pbx.ts'

interface Trunk {
  readonly driver: string
  /** The section that outgoing calls use. */
  readonly section: Section
}

/** Returns notes. */
export function checkPickup(pbx: Pbx, pickup: Pickup | undefined): string[] {
  if (pickup === undefined || trunksOf(pbx).some(({ section }) => isInternal(section))) return []
  const remedy = 'give the trunk between two servers the context from-internal on both'
  return [`Pickup with ${pickup.code} reaches no other server: ${remedy}.`]
}

const isInternal = (section: Section): boolean =>
  variableOf(section, 'context')?.value === 'from-internal'

/** The global OUT_3 is `IAX2/paris`, or `PJSIP` with `@paris` in OUT_3_SUFFIX. */
function trunksOf(pbx: Pbx): Trunk[] {
  const variables = variablesIn(pbx.readConf('extensions.conf'), 'globals')
  const globals = new Map(variables.map(({ name, value }) => [name, value]))
  const peers = new Map([
    ['PJSIP', sectionsOfType(pbx.readConf('pjsip.conf'), 'endpoint')],
    ['IAX2', pbx.readConf('iax.conf').sections],
    ['SIP', pbx.readConf('sip.conf').sections],
  ])

  return [...globals].flatMap(([key, value]) => {
    if (!/^out_\d+$/.test(key)) return []
    const [driver = '', peer = globals.get(`${key}_suffix`)?.slice(1)] = value.split('/')
    const section = peers.get(driver)?.find(({ name }) => name === peer)
    return section === undefined ? [] : [{ driver, section }]
  })
}
