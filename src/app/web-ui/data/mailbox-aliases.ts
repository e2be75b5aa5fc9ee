/** FreePBX reports each mailbox twice: as `102@default`, and under the alias `102@device`. */
import type { MailboxCounts } from '../../../pbx/states/mailbox.ts'

interface Mailbox {
  readonly key: string
  readonly value: MailboxCounts
}

const aliasOf = (mailbox: string): string => mailbox.replace(/@[^@]*$/, '@device')

/**
 * Merges each alias into its mailbox while their counts are equal. An alias with other counts stays
 * in the list, because a phone may be showing them. If several contexts have the number, the alias
 * belongs to `default`.
 */
export function mergeAliases<TMailbox extends Mailbox>(
  mailboxes: readonly TMailbox[],
): (TMailbox & { readonly aliases: readonly TMailbox[] })[] {
  const ownerByAlias = new Map<string, Mailbox>()
  for (const mailbox of mailboxes) {
    const alias = aliasOf(mailbox.key)
    if (alias === mailbox.key) continue
    if (!ownerByAlias.has(alias) || mailbox.key.endsWith('@default')) {
      ownerByAlias.set(alias, mailbox)
    }
  }

  const mergedAliasByOwner = new Map<string, TMailbox>()
  for (const mailbox of mailboxes) {
    const { key, value } = mailbox
    const owner = ownerByAlias.get(key)
    const hasEqualCounts =
      owner?.value.newMessages === value.newMessages &&
      owner.value.oldMessages === value.oldMessages
    if (hasEqualCounts) mergedAliasByOwner.set(owner.key, mailbox)
  }

  const mergedAliases = new Set(mergedAliasByOwner.values())
  return mailboxes
    .filter((mailbox) => !mergedAliases.has(mailbox))
    .map((mailbox) => {
      const alias = mergedAliasByOwner.get(mailbox.key)
      return { ...mailbox, aliases: alias === undefined ? [] : [alias] }
    })
}
