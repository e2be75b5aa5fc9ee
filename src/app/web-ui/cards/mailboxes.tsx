/**
 * The web UI's "Mailboxes" card, which lists voicemail counts. Mailboxes with new messages come
 * first.
 */
import type { JSX } from 'preact'
import { DisplayName, IsolatedText } from '../marks.tsx'
import { formatValue } from '../format.ts'
import { mergeAliases } from '../data/mailbox-aliases.ts'
import { voicemailLabels } from '../search.ts'
import { cardClassOf, formatMatchCount, PagedList, type SearchableCardProps } from './list.tsx'

export function MailboxesCard({ live, search }: SearchableCardProps): JSX.Element {
  const mailboxes = mergeAliases(live.states.sortedEntries('mwi')).map(
    ({ key, value, by, aliases }) => ({
      mailbox: key,
      aliases,
      name: live.phoneBook.nameOfExtension(key),
      counts: value,
      server: live.nameOf(by),
    }),
  )
  const matching = mailboxes.filter(
    ({ mailbox, aliases, name, counts, server }) =>
      search({
        names: [mailbox, name],
        labels: counts.newMessages > 0 ? voicemailLabels : [],
        server,
      }) ||
      // Another server may have written the alias.
      aliases.some(({ key, by }) => search({ names: [key, name], server: live.nameOf(by) })),
  )
  const withNewMessages = matching.filter(({ counts }) => counts.newMessages > 0)
  const withoutNewMessages = matching.filter(({ counts }) => counts.newMessages === 0)
  return (
    <section class={cardClassOf(matching)} id="mailboxes">
      <h2>
        Mailboxes{' '}
        {live.states.hasLoaded('mwi') && (
          <small>{`${formatMatchCount(matching, mailboxes)}, ${withNewMessages.length.toLocaleString()} with new messages`}</small>
        )}
      </h2>
      <PagedList
        label="Mailboxes"
        items={[...withNewMessages, ...withoutNewMessages]}
        isKnown={live.isKnown('mwi')}
        emptyMessage={
          mailboxes.length === 0 ? 'No server reports a mailbox.' : 'No mailbox matches.'
        }
      >
        {({ mailbox, name, counts, server }) => (
          <li key={mailbox}>
            <DisplayName name={name} />
            <b>
              <IsolatedText>{mailbox}</IsolatedText>
            </b>{' '}
            <span>{formatValue('mwi', counts)}</span>{' '}
            <small>
              <IsolatedText>{server}</IsolatedText>
            </small>
          </li>
        )}
      </PagedList>
    </section>
  )
}
