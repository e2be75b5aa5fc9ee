/** Notices what a deleted extension leaves behind. Asterisk never withdraws its lamps and its mailbox, so only an administrator can. */
import type { Node } from '../cluster/node.ts'
import type { EntryView } from '../cluster/views.ts'
import type { MailboxCounts } from '../model/mailbox.ts'
import { isReachablePhone } from './same-number.ts'

/** A lamp of FreePBX for do not disturb or forwarding, or a mailbox. */
const ofUser = /^(?:Custom:(?:DEV)?(DND|CF)(\d+)|(\d+)@[\w-]+)$/

const notesMax = 5

/** Sentences about states that one server reports for a number whose phone is on another one: for one key, or for all. */
export function leftoverNotes(node: Node, only?: string): string[] {
  if (only !== undefined && !ofUser.test(only)) return []
  const entriesOf = (channel: string): EntryView[] =>
    node.channels().some((role) => role.channel === channel && role.subscribe) ? [...node.entries(channel)] : []
  const [devices, mailboxes] = [entriesOf('device_state'), entriesOf('mwi')]
  const homes = new Map<string, EntryView[]>()
  for (const entry of devices.filter(isReachablePhone)) {
    const number = entry.key.slice(entry.key.indexOf('/') + 1)
    homes.set(number, [...(homes.get(number) ?? []), entry])
  }
  // The setting follow lights the lamps of a user on all its servers.
  const followed = new Set(entriesOf('shared_db').flatMap(({ key }) => (node.get('shared_db', key) ? [key] : [])))
  const reporters = new Set(mailboxes.map(({ key, entity }) => `${entity} ${key}`))

  const notes = [...devices, ...mailboxes].flatMap(({ key, entity, name, value, counted }) => {
    const [, family, user, mailbox] = (counted && (only ?? key) === key && ofUser.exec(key)) || []
    const [home] = homes.get(user ?? mailbox ?? '') ?? []
    if (home === undefined || homes.get(user ?? mailbox!)!.some((each) => each.entity === entity)) return []
    const note = (what: string, command: string): string[] => [
      `${name} reports ${what}, but the phone ${home.key} is on ${home.name}. If the extension was deleted on ${name}, run there: ${command}`,
    ]
    if (mailbox === undefined) {
      const command = `asterisk -rx "devstate change ${key} ${family === 'DND' ? 'UNAVAILABLE' : 'NOT_INUSE'}"`
      return value === 'BUSY' && !followed.has(`${family}/${user}`) ? note(`${key} as BUSY`, command) : []
    }
    const waits = (counts: unknown): boolean => ((counts as MailboxCounts | undefined)?.newMessages ?? 0) > 0
    // A voicemail server has the messages of all phones, whose servers have no mailboxes.
    const isDoubtful = only !== undefined || reporters.has(`${home.entity} ${key}`)
    return isDoubtful && waits(value) && waits(node.get('mwi', key)) ? note(`new messages in ${key}`, `lampfield mwi set ${key} 0 0`) : []
  })
  return notes.slice(0, notesMax)
}
