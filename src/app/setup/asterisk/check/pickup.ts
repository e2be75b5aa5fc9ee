/**
 * Checks for `lampfield asterisk setup` on FreePBX: whether directed call pickup has the feature
 * code and the trunk that it needs to reach another server, and whether the generated pickup
 * dialplan would override the administrator's own extensions.
 */
import { findVariable, type Section } from '../inspect/asterisk-conf.ts'
import { DialplanConf, matchesLongerThan, type DialplanStep } from '../inspect/dialplan-conf.ts'
import type { PickupFeature } from '../inspect/freepbx.ts'
import type { Pbx } from '../inspect/pbx.ts'
import { findFreepbxTrunks } from '../inspect/trunks.ts'

/**
 * Returns notes for the administrator if call pickup will not work across servers. Pickup needs a
 * FreePBX feature code, and a trunk between the servers whose dialplan context is `from-internal`.
 */
export function checkPickup(pbx: Pbx, pickup: PickupFeature | undefined): string[] {
  if (pickup === undefined) {
    return [
      'Pickup across servers is not set up, because the dialplan has no feature code for it: ' +
        'enable Directed Call Pickup in Admin > Feature Codes, and run the setup again.',
    ]
  }

  const internalTrunks = findFreepbxTrunks(pbx).filter(({ section }) => isInternal(section))
  const incomingSection = pbx.readConf('iax.conf').sections.filter(isIncoming).find(isInternal)
  if (incomingSection !== undefined && !internalTrunks.some(({ driver }) => driver === 'IAX2')) {
    return [
      `Pickup with ${pickup.code} uses no IAX2 trunk, because only the incoming section ` +
        `[${incomingSection.name}] has the context from-internal: if it belongs to another server, add ` +
        '"context=from-internal" to the outgoing section (PEER Details) of that trunk.',
    ]
  }

  if (internalTrunks.length > 0) return []
  return [
    `Pickup with ${pickup.code} reaches no other server: give the trunk between two servers the ` +
      'context from-internal on both. IAX2 and chan_sip need it in the outgoing section too.',
  ]
}

/**
 * Finds a step in the administrator's own dialplan that the generated pickup pattern `_**X.` would
 * override. The pattern is in the dialplan context named by `context`. Asterisk uses the first
 * match, so only contexts that are searched later are at risk. Contexts after `app-pickup` are
 * ignored, because FreePBX's own pickup pattern already overrides them.
 */
export function findShadowedStep(
  pbx: Pbx,
  context: string,
  { code, hangupPriority }: PickupFeature,
): DialplanStep | undefined {
  const dialplan = new DialplanConf(pbx.readConf('extensions.conf'))
  // Collect the dialplan contexts that Asterisk searches after the one with the generated pickup
  // pattern. The search order depends on the context in which a call starts, which is not always
  // `from-internal`, so try every context as the start.
  const laterContexts = dialplan.contexts.flatMap((startContext) => {
    const order = dialplan.searchOrder(startContext)
    if (!order.includes(context)) return []

    const end = order.includes('app-pickup') ? order.indexOf('app-pickup') + 1 : order.length
    return order.slice(order.indexOf(context) + 1, end)
  })

  const isCustom = (file: string): boolean =>
    file !== pbx.pathOf('extensions_additional.conf') && !pbx.isGenerated(file)
  const prefixes = Array.from({ length: 10 }, (_, digit) => `${code}${digit}`)
  return [...new Set(laterContexts)]
    .flatMap((name) => dialplan.stepsOf(name))
    .filter(({ priority, location }) => priority === hangupPriority && isCustom(location.file))
    .find(({ extension }) => prefixes.some((prefix) => matchesLongerThan(extension, prefix)))
}

const isIncoming = (section: Section): boolean => findVariable(section, 'type')?.value === 'user'

const isInternal = (section: Section): boolean =>
  findVariable(section, 'context')?.value === 'from-internal'
