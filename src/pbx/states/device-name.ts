/** Classifies Asterisk's device names, and normalizes those that users type, such as `pjsip/alice`. */

/**
 * The prefixes of Asterisk's channel drivers and device state providers, in the spelling that
 * Asterisk reports.
 */
const devicePrefixes = [
  'Agent:',
  'Calendar:',
  'confbridge:',
  'Console/',
  'Custom:',
  'DAHDI/',
  'IAX2/',
  'Local/',
  'meetme:',
  'Motif/',
  'MWI:',
  'park:',
  'PJSIP/',
  'Queue:',
  'SIP/',
  'SLA:',
  'Stasis:',
]

/**
 * Corrects the case of a device name's prefix, for example `pjsip/alice` to `PJSIP/alice`, and
 * strips whitespace picked up by pasting. Asterisk matches the prefix case-insensitively but always
 * reports one spelling, while the rest of the name is case-sensitive.
 *
 * A name for which `isKnown` returns true is left unchanged, because a node on an older release may
 * have published that exact spelling.
 */
export function normalizeDeviceName(
  input: string,
  isKnown: (name: string) => boolean = () => false,
): string {
  const name = input.replaceAll('\u200b', '').trim()
  const prefixLength = name.search(/[/:]/) + 1
  const prefix = devicePrefixes.find(
    (candidate) => candidate.toLowerCase() === name.slice(0, prefixLength).toLowerCase(),
  )
  const normalized = prefix === undefined ? name : prefix + name.slice(prefixLength)
  return normalized === input || isKnown(input) ? input : normalized
}

/**
 * Returns whether a device belongs to a channel driver, like `PJSIP/alice`, rather than to a state
 * provider, like `Custom:door`. A trunk cannot be told from a phone by its name.
 */
export const isPhone = (device: string): boolean => /^[^/:@]+\/./.test(device)

/**
 * Returns whether a device is a `Custom:` device, whose state is set by users or applications
 * rather than by a channel driver. Like Asterisk, this ignores the case of the prefix.
 */
export const isCustomDevice = (device: string): boolean => /^custom:./i.test(device)
