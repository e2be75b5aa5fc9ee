/** The card of the mailboxes. Those with new messages are first. */
import type { JSX } from 'preact'
import { Name } from '../marks.tsx'
import { valueText } from '../words.ts'
import { cardClassOf, countOf, List, type SearchedProps } from './list.tsx'

export function Mailboxes({ live, search }: SearchedProps): JSX.Element {
  const all = live.states
    .sorted('mwi')
    .map(({ key, value, by }) => ({ name: key, counts: value, server: live.nameOf(by) }))
  const found = all.filter(({ name, server }) => search({ names: [name], server }))
  const waiting = found.filter(({ counts }) => counts.newMessages > 0)
  const others = found.filter(({ counts }) => counts.newMessages === 0)
  return (
    <section class={cardClassOf(found)} id="mailboxes">
      <h2>
        Mailboxes{' '}
        <small>{`${countOf(found, all)}, ${waiting.length.toLocaleString()} with new messages`}</small>
      </h2>
      <List
        label="Mailboxes"
        items={[...waiting, ...others]}
        nothing={all.length === 0 ? 'No server reports a mailbox.' : 'No mailbox matches.'}
      >
        {({ name, counts, server }) => (
          <li key={name}>
            <b>
              <Name>{name}</Name>
            </b>{' '}
            <span>{valueText('mwi', counts)}</span>{' '}
            <small>
              <Name>{server}</Name>
            </small>
          </li>
        )}
      </List>
    </section>
  )
}
