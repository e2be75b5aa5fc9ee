/** The card of the shared values of `lampfield db`. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { DatabaseValue } from '../../schemas.ts'
import { ValueEditor } from '../dialogs/value-editor.tsx'
import { Name } from '../marks.tsx'
import { expiryNote } from '../words.ts'
import { cardClassOf, countOf, List, type SearchedProps } from './list.tsx'

export function Values({
  live,
  search,
  tell,
}: SearchedProps & { readonly tell: (sentence: string) => void }): JSX.Element {
  const [edited, setEdited] = useState<DatabaseValue>()
  const all = live.states
    .sorted('shared_db')
    .map(({ key, value, by }) => ({ key, value, server: live.nameOf(by) }))
  const found = all.filter(({ key, value, server }) => search({ names: [key, value], server }))

  return (
    <section class={cardClassOf(found)} id="values">
      <h2>
        Values <small>{countOf(found, all)}</small>
        {live.canWrite && (
          <button
            type="button"
            aria-label="Add a value"
            onClick={() => setEdited({ key: '', value: '' })}
          >
            Add
          </button>
        )}
      </h2>
      <List
        label="Values"
        items={found}
        nothing={all.length === 0 ? 'The cluster has no shared values.' : 'No value matches.'}
      >
        {({ key, value, server }) => (
          <li key={key}>
            <b>
              <Name>{key}</Name>
            </b>{' '}
            <span>
              <Name>{value}</Name>
            </span>{' '}
            <small>
              <Name>{server}</Name>
              {expiryNote(live.states.expiries.get(key))}
              {live.canWrite && (
                <>
                  {' · '}
                  <button
                    type="button"
                    class="link"
                    aria-label={`Edit ${key}`}
                    onClick={() => setEdited({ key, value })}
                  >
                    Edit
                  </button>
                </>
              )}
            </small>
          </li>
        )}
      </List>
      {edited && (
        <ValueEditor
          initial={edited}
          live={live}
          tell={tell}
          onClose={() => setEdited(undefined)}
        />
      )}
    </section>
  )
}
