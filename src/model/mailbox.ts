/** The names of mailboxes, and their counts of messages. */
import { invalid } from './error.ts'
import { nameFault } from './name.ts'

/** How many messages a mailbox holds. */
export interface MailboxCounts {
  readonly newMessages: number
  readonly oldMessages: number
}

/** Asterisk counts messages in a C `int`. */
export const messagesMax: number = 2 ** 31 - 1
/** The limits of Asterisk for the name of a mailbox and for its context. */
const partMaxBytes = 79

export function isMailboxCounts(value: unknown): value is MailboxCounts {
  if (typeof value !== 'object' || value === null) return false
  const { newMessages, oldMessages } = value as Record<string, unknown>
  return isCount(newMessages) && isCount(oldMessages) && Object.keys(value).length === 2
}

const isCount = (value: unknown): boolean =>
  Number.isInteger(value) && (value as number) >= 0 && (value as number) <= messagesMax

/**
 * States what is wrong with the name of a mailbox, or returns undefined. The last @ begins the
 * context: `alice@example.com@default`.
 */
export function mailboxFault(name: string): string | undefined {
  const at = name.lastIndexOf('@')
  return at < 0
    ? nameFault(name, partMaxBytes)
    : (nameFault(name.slice(0, at), partMaxBytes) ?? nameFault(name.slice(at + 1), partMaxBytes))
}

/**
 * Reads `100@default`. A name without a context gets `default`, as in Asterisk's voicemail. Blanks
 * around it come with pasting, and are ignored.
 */
export function parseMailbox(written: string): string {
  const text = written.replaceAll('\u200b', '').trim()
  const fault = mailboxFault(text)
  if (fault !== undefined) {
    throw invalid(`"${text.slice(0, 40)}" is not a mailbox such as 100@default: ${fault}`)
  }
  return text.includes('@') ? text : `${text}@default`
}
