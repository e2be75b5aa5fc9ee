/**
 * What the setup adds on a server with FreePBX: the dialplan that makes keys work across servers,
 * and the settings of the node.
 */
import type { AsteriskSettings } from '../../../asterisk/settings.ts'
import { astDbDialplan } from '../../../asterisk/astdb/dialplan.ts'
import { pauseDevice, userDevice, usualDevices } from '../../../asterisk/state/users.ts'
import { parseHint } from '../../../model/hint.ts'
import { ownHeader } from '../marks.ts'
import { planPickup } from './pickup.ts'
import { asterisk, extensionsOf, featureOf, type Extension } from '../inspect/running-asterisk.ts'
import type { Site } from './config-editor.ts'

export const firewallRemedy =
  'the firewall of FreePBX lets trusted servers in. Add this server there, or that one here: Connectivity > Firewall > Networks, Trusted'

/**
 * Each server has a switch DAYNIGHT0, a time condition TC1, a parking slot 71, a page group 700 and
 * a queue 400 of its own, and can have a trunk or a conference with the same name as another one.
 * Of a queue, only the pauses of its agents matter elsewhere.
 */
const devicesLocal =
  '^(Custom:(DAYNIGHT|TC|TCSTICKY|QUEUE|PAGE)[0-9]|(park|confbridge|meetme):|queue:(?!.+_pause_)|[^:]+/[^0-9])'

/** Plans the dialplan. Returns settings for [asterisk] of lampfield.conf. */
export async function planFreepbx(
  site: Site,
  settings: AsteriskSettings,
): Promise<(readonly [key: string, value: string])[]> {
  const { name } = settings
  const pickup = await planPickup(site, name)
  const voicemails = await extensionsOf('app-dialvm')
  const dialplan = [hints(name), voicemailKeys(name, voicemails), pickup, astDbDialplan(settings)]
  site.writePart(
    'extensions.conf',
    ownHeader + dialplan.filter(Boolean).join('\n'),
    'lamps, pickup and queue agents across servers',
  )
  return [
    ['devices_local', devicesLocal],
    ...(await unusualUsers()).map((user) => ['user', user] as const),
  ]
}

/** FreePBX has hints for the extensions of its own server only. */
function hints(name: string): string {
  const number = '${EXTEN}'
  const devices = [...usualDevices(number), userDevice(number), `Custom:DND${number}`].join('&')
  return `; Lamps for the extensions of other servers. PJSIP/${name} is never available, and shows when nothing is known of an extension.
[${name}-lamps]
exten => _X.,hint,${devices}&PJSIP/${name}

; This context is searched last, so the numbers of this server keep their hints. That holds also when FreePBX leaves the context out.
[bad-number]
include => ${name}-lamps

; State interfaces of queue agents on other servers, such as hint:200@${name}. An agent of whom nothing is known is rung.
[${name}]
exten => _X.,hint,${devices}&${pauseDevice(number)}
`
}

/**
 * FreePBX looks up the context of a mailbox, which only its own server knows. Each mailbox also has
 * a name in the context device.
 */
function voicemailKeys(name: string, extensions: readonly Extension[]): string {
  const [code = '*98'] = featureOf(extensions) ?? []
  // The hint would hide those of extensions that begin with the same digits.
  if (/^\d+$/.test(code)) return ''
  return `; Keys for mailboxes of any server.
[from-internal-custom]
include => ${name}-voicemail

[${name}-voicemail]
exten => _${code}X.,hint,MWI:\${EXTEN:${code.length}}@device
`
}

/**
 * Users with a phone that other servers cannot tell from the number, as values of the setting
 * `user`: `200, DAHDI/1&PJSIP/5001`.
 */
async function unusualUsers(): Promise<string[]> {
  // Another user can log in at such a device at any time.
  const adhoc = new Set(
    (await asterisk('database showkey type')).match(/(?<=^\/DEVICE\/)[^/]+(?=\/type +: adhoc)/gm),
  )
  return (await extensionsOf('ext-local')).flatMap(({ name, hint = '' }) => {
    const known = [...usualDevices(name), `Custom:DND${name}`]
    const devices = parseHint(hint).devices.filter(
      (device) => !known.includes(device) && !adhoc.has(device.split('/')[1] ?? ''),
    )
    return /^\d+$/.test(name) && devices.length > 0 ? [`${name}, ${devices.join('&')}`] : []
  })
}
