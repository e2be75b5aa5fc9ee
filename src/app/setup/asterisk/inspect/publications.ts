/**
 * Finds the sections of pjsip.conf through which Asterisk exchanges states directly with other
 * Asterisk servers (SIP PUBLISH), without Lampfield.
 */
import { sectionsOfType, findVariable, type Section } from './asterisk-conf.ts'
import type { Pbx } from './pbx.ts'
import { isOnlyInFile } from './sorcery.ts'

export interface DirectPublications {
  /**
   * The `asterisk-publication` sections, which define the states that Asterisk accepts from its
   * peers.
   */
  readonly inbound: readonly Section[]
  /** The `outbound-publish` sections that send device and mailbox states to peers. */
  readonly outbound: readonly Section[]
  /**
   * Whether the setup can see all of Asterisk's publication sections. False if some may be in a
   * database or in the output of an `#exec` directive.
   */
  readonly isComplete: boolean
}

export const publicationEvents = {
  devices: 'asterisk-devicestate',
  mailboxes: 'asterisk-mwi',
} as const

/**
 * Returns the pjsip.conf sections that exchange states directly with other Asterisk servers. The
 * sections for the Lampfield node are left out. They are recognised by name (`ownName`) rather than
 * by being in the generated file, because an administrator may have written them by hand.
 */
export function findDirectPublications(pbx: Pbx, ownName: string): DirectPublications {
  const conf = pbx.readConf('pjsip.conf')
  const publications = sectionsOfType(conf, 'asterisk-publication')
  const isOwn = ({ name }: Section): boolean => name === ownName

  const ownOutboundNames = publications
    .filter(isOwn)
    .flatMap((section) =>
      ['devicestate_publish', 'mailboxstate_publish'].map(
        (key) => findVariable(section, key)?.value,
      ),
    )
  const outbound = sectionsOfType(conf, 'outbound-publish').filter(
    (section) => publishesStates(section) && !ownOutboundNames.includes(section.name),
  )

  return {
    inbound: publications.filter((section) => !isOwn(section)),
    outbound,
    isComplete:
      conf.isComplete &&
      isOnlyInFile(pbx, 'asterisk-publication') &&
      isOnlyInFile(pbx, 'outbound-publish'),
  }
}

/**
 * Whether a section publishes device or mailbox states. Other events, such as `presence`, go to a
 * presence server, which Lampfield does not replace.
 */
function publishesStates(section: Section): boolean {
  const event = findVariable(section, 'event')?.value
  return event === publicationEvents.devices || event === publicationEvents.mailboxes
}
