/**
 * What the setup would change on this server, and what it cannot. Planning asks Asterisk and reads
 * its files, and changes nothing.
 */
import { pjsipConf, wizardConf } from '../../../asterisk/link/pjsip-conf.ts'
import { addressText, type AsteriskSettings } from '../../../asterisk/settings.ts'
import { planAddresses } from './addresses.ts'
import { planAdmission } from './admission.ts'
import { isTrue, variablesIn } from '../inspect/asterisk-conf.ts'
import { planPassword, planPasswordRemoval, planSwitches } from './follow.ts'
import { planFreepbx } from './freepbx.ts'
import { ownHeader } from '../marks.ts'
import { planModules } from './modules.ts'
import { checkNextStart } from '../check/next-start.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { Survey } from '../inspect/running-asterisk.ts'
import { Site } from './config-editor.ts'
import { isReadFromFile, requireFile, type ObjectType } from '../inspect/sorcery.ts'

export interface Plan {
  /** Its draft has the files, and its obstacles say why the plan cannot be applied. */
  readonly site: Site
  /** Those of the node afterwards. */
  readonly settings: AsteriskSettings
  /** Modules that Asterisk must load. */
  readonly modules: readonly string[]
  /**
   * Asterisk polls its mailboxes, and no setting says yet whether the servers share their storage.
   */
  readonly needsStorage: boolean
}

export interface PlanOptions {
  /** Where the node listens for Asterisk now. */
  readonly held: string | undefined
  /** The answer to `needsStorage`. */
  readonly mailboxStorage?: AsteriskSettings['mailboxStorage']
}

export async function makePlan(
  running: Survey,
  node: NodeConf,
  { held, mailboxStorage }: PlanOptions,
): Promise<Plan> {
  const site = new Site(running)
  const before = site.conf('pjsip.conf')
  const modeSource = node.chosenAt('mode')
  if (node.isOff && modeSource !== undefined) {
    site.obstacles.push(`${modeSource}: mode is off. Remove this setting.`)
  }
  const [withPassword, ofPassword] = planPassword(site, node)
  const modules = planModules(site, withPassword)
  const { sipListen, asterisk, transport, transportConf } = await planAddresses(site, node, held)
  const settings = {
    ...withPassword,
    sipListen,
    asterisk,
    mailboxStorage: mailboxStorage ?? node.settings.mailboxStorage,
  }

  const hasEndpoint = planEndpoint(site, settings, transport)
  const published = ['outbound-publish', 'inbound-publication', 'asterisk-publication'] as const
  requireFile(site, transportConf === '' ? published : ['transport', ...published])
  const ownTransport =
    transportConf === '' ? '' : `, by a new UDP transport at ${addressText(asterisk)}`
  site.writePart(
    'pjsip.conf',
    pjsipConf(settings, { transport, hasEndpoint }) + transportConf,
    `exchange states with the node at ${addressText(sipListen)}${ownTransport}`,
    hasEndpoint && settings.credentials !== undefined,
  )
  planAdmission(site, settings)
  const ofFreepbx = site.isFreepbx ? await planFreepbx(site, settings) : []
  if (!site.isFreepbx) planSwitches(site, settings)
  checkNextStart(site, before)

  const polls = isTrue(
    variablesIn(site.conf('voicemail.conf'), 'general').findLast(
      ({ name }) => name === 'pollmailboxes',
    )?.value,
  )
  const hasStorage = node.isWritten('mailbox_storage')
  node.write(site.draft, [
    ['mode', 'bridge'],
    ['asterisk', addressText(asterisk)],
    ['sip_listen', addressText(sipListen)],
    ...ofFreepbx,
    ...ofPassword,
    ...(polls || hasStorage
      ? [['mailbox_storage', settings.mailboxStorage === 'shared' ? 'shared' : 'separate'] as const]
      : []),
  ])
  site.obstacles.push(...site.draft.obstacles)
  return {
    site,
    settings,
    modules,
    needsStorage: polls && !hasStorage && node.chosenAt('mailbox_storage') === undefined,
  }
}

/** Plans that all of the setup is gone. */
export function makeUndoPlan(running: Survey, node: NodeConf): Site {
  const site = new Site(running)
  site.removeAll()
  node.remove(site.draft)
  planPasswordRemoval(site, node)
  site.obstacles.push(...site.draft.obstacles)
  return site
}

/**
 * Returns whether the endpoint of the node stands in pjsip.conf. Where endpoints come from a
 * database, the wizard makes it: a new line in sorcery.conf would count only after a restart of
 * Asterisk.
 */
function planEndpoint(
  site: Site,
  settings: AsteriskSettings,
  transport: string | undefined,
): boolean {
  const types: ObjectType[] =
    settings.credentials === undefined ? ['endpoint', 'identify'] : ['endpoint', 'identify', 'auth']
  if (
    types.every((type) => isReadFromFile(site, type)) ||
    !site.running.modules.has('res_pjsip_config_wizard.so')
  ) {
    site.removePart('pjsip_wizard.conf')
    requireFile(site, types)
    return true
  }
  const reason = 'the endpoint of the node, beside those of the database'
  site.writePart(
    'pjsip_wizard.conf',
    ownHeader + wizardConf(settings, transport),
    reason,
    settings.credentials !== undefined,
  )
  return false
}
