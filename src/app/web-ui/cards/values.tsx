/** The web UI's "Values" card, which lists and edits shared values, like `lampfield db`. */
import type { JSX } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { ValueEditor } from '../dialogs/value-editor.tsx'
import { IsolatedText } from '../marks.tsx'
import { formatExpiryNote } from '../format.ts'
import type { KeyContent } from '../data/value-edits.ts'
import { cardClassOf, formatMatchCount, PagedList, type SearchableCardProps } from './list.tsx'

interface ValuesCardProps extends SearchableCardProps {
  readonly onEdited: (edit: KeyContent) => void
}

export function ValuesCard({ live, search, onEdited }: ValuesCardProps): JSX.Element {
  const [editedKey, setEditedKey] = useState<string>()
  // A phone book can have 100,000 values, which must not be searched again for every lamp change.
  const values = useMemo(() => live.states.sortedEntries('shared_db'), [live.states.valuesRevision])
  const serverNames = live.members.map(({ name }) => name).join()
  const matching = useMemo(
    () =>
      values.filter(({ key, value, by }) =>
        search({ names: [key, value], server: live.nameOf(by) }),
      ),
    [values, search, serverNames],
  )

  return (
    <section class={cardClassOf(matching)} id="values">
      <h2>
        Values{' '}
        {live.states.hasLoaded('shared_db') && <small>{formatMatchCount(matching, values)}</small>}
        {live.canWrite && (
          <button type="button" aria-label="Add a value" onClick={() => setEditedKey('')}>
            Add
          </button>
        )}
      </h2>
      <PagedList
        label="Values"
        items={matching}
        isKnown={live.isKnown('shared_db')}
        emptyMessage={
          values.length === 0 ? 'The cluster has no shared values.' : 'No value matches.'
        }
      >
        {({ key, value, by }) => (
          <li key={key}>
            <b>
              <IsolatedText>{key}</IsolatedText>
            </b>{' '}
            <span>
              <IsolatedText>{value}</IsolatedText>
            </span>{' '}
            <small>
              <IsolatedText>{live.nameOf(by)}</IsolatedText>
              {formatExpiryNote(live.states.expiries.get(key))}
              {live.canWrite && (
                <>
                  {' · '}
                  <button
                    type="button"
                    class="link"
                    aria-label={`Edit ${key}`}
                    onClick={() => setEditedKey(key)}
                  >
                    Edit
                  </button>
                </>
              )}
            </small>
          </li>
        )}
      </PagedList>
      {editedKey !== undefined && (
        <ValueEditor
          editedKey={editedKey}
          live={live}
          onSaved={onEdited}
          onClose={() => setEditedKey(undefined)}
        />
      )}
    </section>
  )
}
