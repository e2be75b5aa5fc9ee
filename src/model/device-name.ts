/** How Asterisk begins the names of its devices. */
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
 * The name of the device that people mean, such as `PJSIP/alice` for `pjsip/alice`. Asterisk finds
 * channel drivers and providers of states without regard to case, and all other parts of a name
 * with it. It reports the names in one spelling only. A node of an earlier release can have another
 * one in the cluster, so a name that is known as it is written stays. Blanks around a name, which
 * come with pasting, are no part of it.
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
