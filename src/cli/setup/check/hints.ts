/**
 * Hints that cannot follow other servers. Asterisk finds a local device in any letter case, but the
 * state of another server only under the name with which it was published.
 */
import type { AsteriskSettings } from '../../../asterisk/settings.ts'
import { parseHint } from '../../../model/hint.ts'
import { readHints } from '../inspect/dialplan.ts'

/** As Asterisk publishes them. */
const prefixes = ['PJSIP/', 'SIP/', 'IAX2/', 'DAHDI/', 'Custom:']
/** A script can have written hundreds of hints in the same way. */
const listedMax = 10

/** Returns a message for each such hint. It reads the whole dialplan, so monitoring must not poll it. */
export async function checkHints(
  { devicesLocal }: AsteriskSettings,
  timeoutMs?: number,
): Promise<string[]> {
  const isWrong = (device: string): boolean =>
    device !== publishedName(device) && devicesLocal?.test(publishedName(device)) !== true

  const hints = await readHints(timeoutMs)
  const messages = hints.flatMap(({ extension, context, hint }) => {
    const wrong = parseHint(hint).devices.filter(isWrong)
    if (wrong.length === 0) return []

    const fixes = wrong.map((device) => `${publishedName(device)} instead of ${device}`).join(', ')
    return `The hint ${extension}@${context} does not follow other servers: write ${fixes}.`
  })

  if (messages.length <= listedMax) return messages
  return [...messages.slice(0, listedMax), `In all, ${messages.length} hints need such a change.`]
}

function publishedName(device: string): string {
  const prefix = prefixes.find((each) => device.toLowerCase().startsWith(each.toLowerCase()))
  return prefix === undefined ? device : prefix + device.slice(prefix.length)
}
