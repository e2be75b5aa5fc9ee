/** Whether a pickup can reach another FreePBX server, and what its dialplan would displace. */
import { sectionsOfType, variableOf, variablesIn, type Section } from '../inspect/asterisk-conf.ts'
import { DialplanConf, matchesLongerThan, type Step } from '../inspect/dialplan-conf.ts'
import type { Pickup } from '../inspect/freepbx.ts'
import type { Pbx } from '../inspect/pbx.ts'

interface Trunk {
  readonly driver: string
  /** The section that outgoing calls use. */
  readonly section: Section
}

/** Returns notes. A pickup needs a trunk with the context from-internal. */
export function checkPickup(pbx: Pbx, pickup: Pickup | undefined): string[] {
  if (pickup === undefined) {
    return [
      'Pickup across servers is not set up, because the dialplan has no feature code for it: ' +
        'enable Directed Call Pickup in Admin > Feature Codes, and run the setup again.',
    ]
  }

  const internal = trunksOf(pbx).filter(({ section }) => isInternal(section))
  const incoming = pbx.readConf('iax.conf').sections.filter(isIncoming).find(isInternal)
  if (incoming !== undefined && !internal.some(({ driver }) => driver === 'IAX2')) {
    return [
      `Pickup with ${pickup.code} uses no IAX2 trunk, because only the incoming section ` +
        `[${incoming.name}] has the context from-internal: if it belongs to another server, add ` +
        '"context=from-internal" to the outgoing section (PEER Details) of that trunk.',
    ]
  }

  if (internal.length > 0) return []
  return [
    `Pickup with ${pickup.code} reaches no other server: give the trunk between two servers the ` +
      'context from-internal on both. IAX2 and chan_sip need it in the outgoing section too.',
  ]
}

/**
 * Finds a step of the administrator that the pattern `_**X.` in `context` would replace. Extensions
 * in earlier contexts keep their steps, and FreePBX itself hides those after app-pickup.
 */
export function findShadowedStep(
  pbx: Pbx,
  context: string,
  { code, hangupPriority }: Pickup,
): Step | undefined {
  const dialplan = new DialplanConf(pbx.readConf('extensions.conf'))
  // Phones can have another context than from-internal.
  const later = dialplan.contexts.flatMap((start) => {
    const order = dialplan.searchOrder(start)
    if (!order.includes(context)) return []

    const end = order.includes('app-pickup') ? order.indexOf('app-pickup') + 1 : order.length
    return order.slice(order.indexOf(context) + 1, end)
  })

  const isCustom = (file: string): boolean =>
    file !== pbx.pathOf('extensions_additional.conf') && !pbx.isGenerated(file)
  const prefixes = Array.from({ length: 10 }, (_, digit) => `${code}${digit}`)
  return [...new Set(later)]
    .flatMap((name) => dialplan.stepsOf(name))
    .filter(({ priority, place }) => priority === hangupPriority && isCustom(place.file))
    .find(({ extension }) => prefixes.some((prefix) => matchesLongerThan(extension, prefix)))
}

const isIncoming = (section: Section): boolean => variableOf(section, 'type')?.value === 'user'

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
