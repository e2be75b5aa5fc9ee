/** Parses and validates voicemail mailbox names and message counts. */
import { invalidArgument } from '../../engine/model/error.ts'
import { nameErrorMessage } from '../../engine/model/name.ts'

/**
 * The numbers of new and old voicemail messages in a mailbox. This is the value type of the `mwi`
 * channel.
 */
export interface MailboxCounts {
  readonly newMessages: number
  readonly oldMessages: number
}

/** The largest valid message count, because Asterisk stores counts in a C `int`. */
export const maxMessageCount: number = 2 ** 31 - 1
/** Asterisk's length limit for each half of a `mailbox@context` name. */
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
 * Returns an error message if a mailbox name is invalid, and undefined otherwise. The context
 * starts after the last `@`, so `alice@example.com@default` is valid.
 */
export function mailboxErrorMessage(name: string): string | undefined {
  const atIndex = name.lastIndexOf('@')
  return atIndex < 0
    ? nameErrorMessage(name, maxNamePartBytes)
    : (nameErrorMessage(name.slice(0, atIndex), maxNamePartBytes) ??
        nameErrorMessage(name.slice(atIndex + 1), maxNamePartBytes))
}

/**
 * Parses a mailbox name such as `100@default`, ignoring surrounding whitespace picked up by
 * pasting. A name without a context gets the context `default`, as in Asterisk's voicemail.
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
