/** Reads the mailboxes of the Asterisk on this machine, wherever they are configured. */
import type { Pbx } from './pbx.ts'
import { readListing, type ListingFormat } from './listing.ts'
import { runAsteriskCommand } from '../../subprocess.ts'

/** The sections of voicemail.conf that are not a context of mailboxes. */
const optionSections = new Set(['general', 'zonemessages'])

/** A row has the context, the mailbox, the user's name, the time zone and a message count. */
const usersFormat: ListingFormat = {
  row: /^(\S+) +(\S+) .* \d+$/gm,
  total: /^(\d+) voicemail users configured/m,
}

/**
 * Returns each mailbox as `mailbox@context`. Asterisk lists a realtime database only for one context
 * at a time, so `readContexts` supplies the contexts to ask for.
 */
export async function readMailboxes(
  pbx: Pbx,
  readContexts: () => Promise<Iterable<string>>,
): Promise<string[]> {
  const { sections, isComplete } = pbx.readConf('voicemail.conf')
  const mailboxes = sections
    .filter(({ name }) => !optionSections.has(name.toLowerCase()))
    .flatMap(({ name: context, variables }) =>
      variables.map(({ rawName }) => `${rawName}@${context}`),
    )

  const databaseSources = pbx
    .readConf('extconfig.conf')
    .sections.flatMap(({ variables }) => variables.map(({ name }) => name))
  if (databaseSources.includes('voicemail')) {
    return mailboxes.concat(await readRealtimeMailboxes(await readContexts()))
  }

  // Asterisk counts the messages of each mailbox for its listing, so ask it only if necessary.
  const hasUsers = pbx.readConf('users.conf').sections.some(({ name }) => name !== 'general')
  if (isComplete && !hasUsers && !databaseSources.includes('voicemail.conf')) return mailboxes

  // A part of the listing is enough to recognise a server with the same mailboxes.
  const { text } = await readListing('voicemail show users', usersFormat)
  const rows = text.matchAll(usersFormat.row)
  return mailboxes.concat(Array.from(rows, ([, context, mailbox]) => `${mailbox}@${context}`))
}

async function readRealtimeMailboxes(contexts: Iterable<string>): Promise<string[]> {
  const mailboxes: string[] = []
  for (const context of contexts) {
    const listing = await runAsteriskCommand(`voicemail show users for ${context}`)
    for (const [, mailbox] of listing.matchAll(/^=== ==> mailbox: (\S+)/gm)) {
      mailboxes.push(`${mailbox}@${context}`)
    }
  }
  return mailboxes
}
