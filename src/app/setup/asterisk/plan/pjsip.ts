/**
 * Plans the PJSIP configuration that `lampfield asterisk setup` writes: an endpoint for the
 * Lampfield node, and the sections through which Asterisk and the node publish states to each
 * other.
 */
import {
  findUnwritableSettings,
  formatPjsipConf,
  formatWizardConf,
} from '../../../../pbx/bridge/link/pjsip-conf.ts'
import { formatAddress, type AsteriskSettings } from '../../../../pbx/bridge/settings.ts'
import { checkSorcery } from '../check/prerequisites.ts'
import { isReadFromFile, type SorceryObjectType } from '../inspect/sorcery.ts'
import { generatedHeader } from '../marks.ts'
import type { TransportPlan } from './addresses.ts'
import type { ConfigEditor } from './config-editor.ts'

export function planPjsip(
  editor: ConfigEditor,
  settings: AsteriskSettings,
  { transport, transportConf = '' }: TransportPlan,
): void {
  const hasEndpoint = planEndpoint(editor, settings, transport) === 'pjsip.conf'
  const types: SorceryObjectType[] = [
    'outbound-publish',
    'inbound-publication',
    'asterisk-publication',
  ]
  const reasons = [`exchange states with the node at ${formatAddress(settings.sipListen)}`]
  if (transportConf !== '') {
    types.unshift('transport')
    reasons.push(`by a new UDP transport at ${formatAddress(settings.asterisk)}`)
  }
  editor.findings.blockers.push(
    ...findUnwritableSettings(settings),
    ...checkSorcery(editor.pbx, types),
  )

  const { canMatchPort } = editor.pbx.running
  const content =
    formatPjsipConf(settings, { transport, hasEndpoint, canMatchPort }) + transportConf
  const isSecret = hasEndpoint && settings.credentials !== undefined
  editor.writeGenerated('pjsip.conf', content, reasons.join(', '), { isSecret })
}

/**
 * Decides which file defines the node's endpoint, and returns its name. If Asterisk loads endpoints
 * only from a database, the endpoint is defined through pjsip_wizard.conf, because adding a file
 * source to sorcery.conf would require a restart of Asterisk.
 */
function planEndpoint(
  editor: ConfigEditor,
  settings: AsteriskSettings,
  transport: string | undefined,
): 'pjsip.conf' | 'pjsip_wizard.conf' {
  const { pbx, findings } = editor
  const isSecret = settings.credentials !== undefined
  const types: SorceryObjectType[] = isSecret
    ? ['endpoint', 'identify', 'auth']
    : ['endpoint', 'identify']
  const needsWizard = types.some((type) => !isReadFromFile(pbx, type))

  if (needsWizard && pbx.running.modules.has('res_pjsip_config_wizard.so')) {
    const { canMatchPort } = pbx.running
    const content = generatedHeader + formatWizardConf(settings, { transport, canMatchPort })
    const reason = 'the endpoint of the node, in addition to the endpoints in the database'
    editor.writeGenerated('pjsip_wizard.conf', content, reason, { isSecret })
    return 'pjsip_wizard.conf'
  }

  editor.removeGenerated('pjsip_wizard.conf')
  findings.blockers.push(...checkSorcery(pbx, types))
  return 'pjsip.conf'
}
