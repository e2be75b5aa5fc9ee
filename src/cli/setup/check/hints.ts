/** Hints that do not follow other servers although they should, or the other way round. */
import type { AsteriskSettings } from '../../../asterisk/settings.ts'
import type { DeviceFilter } from '../../../asterisk/state/device-context.ts'
import { parseHint } from '../../../model/hint.ts'
import type { DialplanHint } from '../inspect/dialplan.ts'

/** As Asterisk publishes them. */
const prefixes = ['PJSIP/', 'SIP/', 'IAX2/', 'DAHDI/', 'Custom:']
/** A script can have written hundreds of hints in the same way. */
const listedMax = 10

/**
 * Queues, parking slots and conferences often have the same name on each server. The pause of an
 * agent does matter elsewhere.
 */
const perServerDevices = [/^Queue:(?!.+_pause_)/, /^park:/, /^confbridge:/, /^meetme:/]

/**
 * Returns a message for each misspelled hint. Asterisk finds a local device in any letter case, but
 * the state of another server only under the name with which it was published.
 */
export function checkHintSpelling(
  hints: readonly DialplanHint[],
  { devicesLocal }: AsteriskSettings,
): string[] {
  const isWrong = (device: string): boolean =>
    device !== publishedName(device) && devicesLocal?.test(publishedName(device)) !== true

  const messages = hints.flatMap(({ extension, context, hint }) => {
    const wrong = parseHint(hint).devices.filter(isWrong)
    if (wrong.length === 0) return []

    const fixes = wrong.map((device) => `${publishedName(device)} instead of ${device}`).join(', ')
    return `The hint ${extension}@${context} does not follow other servers: write ${fixes}.`
  })

  if (messages.length <= listedMax) return messages
  return [...messages.slice(0, listedMax), `In all, ${messages.length} hints need such a change.`]
}

/** Returns a note on hints that would mix the states of unrelated devices with the same name. */
export function checkPerServerHints(
  hints: readonly DialplanHint[],
  filter: DeviceFilter,
  confFile: string,
): string[] {
  const isMixed = (device: string): boolean =>
    filter.isAccepted(device) && filter.isSent(device) && !filter.isSharedSwitch(device)
  const found = hints.flatMap(({ extension, context, hint }) =>
    parseHint(hint)
      .devices.filter(isMixed)
      .flatMap((device) => {
        const kind = perServerDevices.find((each) => each.test(device))
        return kind === undefined ? [] : { kind, name: `${extension}@${context} (${device})` }
      }),
  )
  if (found.length === 0) return []

  const names = found.slice(0, listedMax).map(({ name }) => name)
  const more = found.length > listedMax ? ` and ${found.length - listedMax} more` : ''
  const patterns = new Set([filter.settings.devicesLocal, ...found.map(({ kind }) => kind)])
  const setting = [...patterns].flatMap((pattern) => pattern?.source ?? []).join('|')
  return [
    'These hints also show a queue, parking slot or conference of the same name on another ' +
      `server: ${names.join(', ')}${more}. To keep them local, set "devices_local = ${setting}" ` +
      `in [asterisk] of ${confFile}, and restart the node.`,
  ]
}

function publishedName(device: string): string {
  const prefix = prefixes.find((each) => device.toLowerCase().startsWith(each.toLowerCase()))
  return prefix === undefined ? device : prefix + device.slice(prefix.length)
}
