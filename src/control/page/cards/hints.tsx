/** The card of the hints: extensions, and what phones show for them. */
import type { JSX } from 'preact'
import { combineDeviceStates } from '../../../model/device-state.ts'
import { hintState } from '../../../model/hint.ts'
import { Name } from '../marks.tsx'
import { cardClassOf, countOf, List, type SearchedProps } from './list.tsx'

export function Hints({
  live,
  search,
  onChoose,
}: SearchedProps & { readonly onChoose: (device: string) => void }): JSX.Element {
  const all = live.hints.map(({ extension, devices }) => {
    const names = devices.map(({ name }) => name)
    const states = names.map((name) => live.states.devices.get(name)?.value)
    return { extension, names, states }
  })
  const found = all.filter(({ extension, names, states }) =>
    search({
      names: [extension, ...names],
      state: combineDeviceStates(states.filter((state) => state !== undefined)),
    }),
  )
  return (
    <section class={cardClassOf(found)} id="hints">
      <h2>
        Hints <small>{countOf(found, all)}</small>
      </h2>
      <List
        label="Hints"
        items={found}
        nothing={
          all.length === 0
            ? 'Add hints to lampfield.conf in the section [hints].'
            : 'No hint matches.'
        }
      >
        {({ extension, names, states }) => (
          <li key={extension}>
            <b>
              <Name>{extension}</Name>
            </b>{' '}
            <span>{hintState(states).text}</span>
            <small>
              {names.map((name) => (
                <button type="button" class="link" key={name} onClick={() => onChoose(name)}>
                  <Name>{name}</Name>
                </button>
              ))}
            </small>
          </li>
        )}
      </List>
    </section>
  )
}
