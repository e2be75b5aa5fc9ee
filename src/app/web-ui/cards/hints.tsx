/**
 * The web UI's "Hints" card, which lists each extension with its devices and their combined state.
 */
import type { JSX } from 'preact'
import { combineDeviceStates } from '../../../pbx/states/device-state.ts'
import { extensionStateOf } from '../../../pbx/states/hint.ts'
import { DisplayName, IsolatedText } from '../marks.tsx'
import { hasCall } from '../person-status.ts'
import { cardClassOf, formatMatchCount, PagedList, type SearchableCardProps } from './list.tsx'

export function HintsCard({
  live,
  search,
  onChoose,
}: SearchableCardProps & { readonly onChoose: (device: string) => void }): JSX.Element {
  const hints = live.hints.map(({ extension, devices }) => {
    const names = devices.map(({ name }) => name)
    const states = names.map((name) => live.states.devices.get(name)?.value)
    // A hint with several devices, such as a ring group, must not take the name of one member.
    const deviceName = names.length === 1 ? live.phoneBook.nameOfDevice(names[0]!) : ''
    const displayName = live.phoneBook.nameOfExtension(extension) || deviceName
    return { extension, displayName, names, states }
  })
  const matching = hints.filter(({ extension, displayName, names, states }) =>
    search({
      names: [extension, displayName, ...names],
      labels: [extensionStateOf(states).text],
      state: combineDeviceStates(states.filter((state) => state !== undefined)),
      isOnCall: names.some((name) => hasCall(name, live.states)),
    }),
  )
  return (
    <section class={cardClassOf(matching)} id="hints">
      <h2>
        Hints <small>{formatMatchCount(matching, hints)}</small>
      </h2>
      <PagedList
        label="Hints"
        items={matching}
        isKnown={live.connection === 'live'}
        emptyMessage={
          hints.length === 0
            ? 'Add hints to lampfield.conf in the section [hints].'
            : 'No hint matches.'
        }
      >
        {({ extension, displayName, names, states }) => (
          <li key={extension}>
            <DisplayName name={displayName} />
            <b>
              <IsolatedText>{extension}</IsolatedText>
            </b>{' '}
            <span>{extensionStateOf(states).text}</span>
            <small>
              {names.map((name) => (
                <button type="button" class="link" key={name} onClick={() => onChoose(name)}>
                  <IsolatedText>{name}</IsolatedText>
                </button>
              ))}
            </small>
          </li>
        )}
      </PagedList>
    </section>
  )
}
