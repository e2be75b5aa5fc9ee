/** Renders one tile of the lamp grid, for a device or for a person. */
import type { JSX } from 'preact'
import { formatLampState, stateLabelOf } from '../format.ts'
import { shownStateOf, type DeviceTile, type PersonTile, type Tile } from './lamp-rows.ts'
import { DisplayName, IsolatedText, Notes, stateColourStyle, StateIcon } from '../marks.tsx'
import { numberOf } from '../data/phone-book.ts'

interface LampProps {
  readonly tile: Tile
  readonly isDense: boolean
  readonly isActive: boolean
  /** The lamp's 1-based position and the total number of lamps, for screen readers. */
  readonly position: readonly [number, number]
  readonly onClick: () => void
}

export function Lamp({ tile, isDense, isActive, position, onClick }: LampProps): JSX.Element {
  const { value, lastKnownAt } = tile.lampState
  const isLastKnown = lastKnownAt !== undefined
  const isPerson = tile.kind === 'person'
  const { name } = isPerson ? tile.person : tile
  const summary = summarize(tile)
  return (
    <div
      role="option"
      class={isLastKnown ? 'lamp past' : 'lamp'}
      id={isActive ? 'active-lamp' : undefined}
      aria-selected={isActive}
      aria-posinset={position[0]}
      aria-setsize={position[1]}
      data-device={isPerson ? undefined : tile.device}
      data-person={isPerson ? tile.person.number : undefined}
      data-state={shownStateOf(tile)}
      style={stateColourStyle(isLastKnown ? undefined : value)}
      title={name === '' ? summary : `${name}\n${summary}`}
      aria-label={isDense && !isPerson && name !== '' ? `${name} ${summary}` : undefined}
      onClick={onClick}
    >
      <StateIcon state={value} />
      {isPerson ? (
        <PersonLabel tile={tile} isDense={isDense} />
      ) : (
        <DeviceLabel tile={tile} isDense={isDense} />
      )}
    </div>
  )
}

function summarize(tile: Tile): string {
  const { lampState } = tile
  const subject = tile.kind === 'person' ? tile.person.number : tile.device
  const sentences = [`${subject}: ${stateLabelOf(lampState.value)}`]
  if (tile.kind === 'person') sentences.push(...tile.notes.map(({ text }) => text))
  if (lampState.lastKnownAt !== undefined) sentences.push(formatLampState(lampState))
  return sentences.join('. ')
}

interface LabelProps<Subject extends Tile> {
  readonly tile: Subject
  readonly isDense: boolean
}

const DeviceLabel = ({ tile, isDense }: LabelProps<DeviceTile>): JSX.Element => (
  <span>
    {!isDense && <DisplayName name={tile.name} />}
    <b>
      <IsolatedText>{isDense ? numberOf(tile.device) : tile.device}</IsolatedText>
    </b>{' '}
    <small>{formatLampState(tile.lampState)}</small>
  </span>
)

const PersonLabel = ({ tile, isDense }: LabelProps<PersonTile>): JSX.Element => (
  <span>
    <DisplayName name={tile.person.name} />{' '}
    <span class="details">
      <IsolatedText>{tile.person.number}</IsolatedText>
      <span class="state"> · {formatLampState(tile.lampState)}</span>{' '}
      <Notes notes={tile.notes} isShort={isDense} />
    </span>
  </span>
)
