/** The names of mailboxes, and their counts of messages. */
import { invalidArgument } from './error.ts'
import { nameErrorMessage } from './name.ts'

/** How many messages a mailbox holds. */
export interface MailboxCounts {
  readonly newMessages: number
  readonly oldMessages: number
}

/** Asterisk counts messages in a C `int`. */
export const maxMessageCount: number = 2 ** 31 - 1
/** The limits of Asterisk for the name of a mailbox and for its context. */
const maxNamePartBytes = 79

export function isMailboxCounts(value: unknown): value is MailboxCounts {
  if (typeof value !== 'object' || value === null) return false
  const { newMessages, oldMessages } = value as Record<string, unknown>
  return (
    isMessageCount(newMessages) && isMessageCount(oldMessages) && Object.keys(value).length === 2
  )
}

const isMessageCount = (value: unknown): boolean =>
  Number.isInteger(value) && (value as number) >= 0 && (value as number) <= maxMessageCount

/**
 * States what is wrong with the name of a mailbox, or returns undefined. The last @ begins the
 * context: `alice@example.com@default`.
 */
export function mailboxErrorMessage(name: string): string | undefined {
  const atIndex = name.lastIndexOf('@')
  return atIndex < 0
    ? nameErrorMessage(name, maxNamePartBytes)
    : (nameErrorMessage(name.slice(0, atIndex), maxNamePartBytes) ??
        nameErrorMessage(name.slice(atIndex + 1), maxNamePartBytes))
}

/**
 * Reads `100@default`. A name without a context gets `default`, as in Asterisk's voicemail. Blanks
 * around it come with pasting, and are ignored.
 */
export function parseMailbox(input: string): string {
  const name = input.replaceAll('\u200b', '').trim()
  const errorMessage = mailboxErrorMessage(name)
  if (errorMessage !== undefined) {
    throw invalidArgument(
      `"${name.slice(0, 40)}" is not a mailbox such as 100@default: ${errorMessage}`,
    )
  }
  return name.includes('@') ? name : `${name}@default`
}
