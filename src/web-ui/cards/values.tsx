/** The web UI's "Values" card, which lists and edits shared values, like `lampfield db`. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { DatabaseValue } from '../../api/schemas.ts'
import { ValueEditor } from '../dialogs/value-editor.tsx'
import { IsolatedText } from '../marks.tsx'
import { formatExpiryNote } from '../format.ts'
import { cardClassOf, formatMatchCount, PagedList, type SearchableCardProps } from './list.tsx'

export function ValuesCard({
  live,
  search,
  showNotice,
}: SearchableCardProps & { readonly showNotice: (message: string) => void }): JSX.Element {
  const [editedValue, setEditedValue] = useState<DatabaseValue>()
  const values = live.states.sortedEntries('shared_db')
  const matching = values.filter(({ key, value, by }) =>
    search({ names: [key, value], server: live.nameOf(by) }),
  )

  return (
    <section class={cardClassOf(matching)} id="values">
      <h2>
        Values <small>{formatMatchCount(matching, values)}</small>
        {live.canWrite && (
          <button
            type="button"
            aria-label="Add a value"
            onClick={() => setEditedValue({ key: '', value: '' })}
          >
            Add
          </button>
        )}
      </h2>
      <PagedList
        label="Values"
        items={matching}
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
                    onClick={() => setEditedValue({ key, value })}
                  >
                    Edit
                  </button>
                </>
              )}
            </small>
          </li>
        )}
      </PagedList>
      {editedValue && (
        <ValueEditor
          initialValue={editedValue}
          live={live}
          showNotice={showNotice}
          onClose={() => setEditedValue(undefined)}
        />
      )}
    </section>
  )
}
