/** How Asterisk begins the names of its devices. */
const beginnings = [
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
export function deviceName(
  written: string,
  isKnown: (name: string) => boolean = () => false,
): string {
  const name = written.replaceAll('\u200b', '').trim()
  const length = name.search(/[/:]/) + 1
  const beginning = beginnings.find(
    (each) => each.toLowerCase() === name.slice(0, length).toLowerCase(),
  )
  const meant = beginning === undefined ? name : beginning + name.slice(length)
  return meant === written || isKnown(written) ? written : meant
}
