/** Finds the sections of pjsip.conf with which Asterisk exchanges states directly with its peers. */
import { sectionsOfType, findVariable, type Section } from './asterisk-conf.ts'
import type { Pbx } from './pbx.ts'
import { isOnlyInFile } from './sorcery.ts'

export interface OldPublications {
  /** The `asterisk-publication` sections, which define what Asterisk accepts. */
  readonly inbound: readonly Section[]
  /** The `outbound-publish` sections for device and mailbox states. */
  readonly outbound: readonly Section[]
  /** False if there may be more sections, in a database or in the output of an `#exec`. */
  readonly isComplete: boolean
}

export const publicationEvents = {
  devices: 'asterisk-devicestate',
  mailboxes: 'asterisk-mwi',
} as const

/** `ownName` is the name of the node's own sections, which may also have been written by hand. */
export function findOldPublications(pbx: Pbx, ownName: string): OldPublications {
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

/** Other events, such as `presence`, go to a presence server and are not replaced by Lampfield. */
function publishesStates(section: Section): boolean {
  const event = findVariable(section, 'event')?.value
  return event === publicationEvents.devices || event === publicationEvents.mailboxes
}
