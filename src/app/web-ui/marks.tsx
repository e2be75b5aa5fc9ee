/** Small components that render state icons and names consistently throughout the web UI. */
import { Fragment, type CSSProperties, type JSX } from 'preact'
import type { Note } from './person-status.ts'

/** Returns an inline style that sets the CSS variable `--state` to the colour of a device state. */
export const stateColourStyle = (state: unknown): CSSProperties => ({
  '--state': `var(--${String(state ?? 'INVALID')})`,
})

/**
 * Renders the icon of a device state. Each state has its own shape, so colour is not the only cue.
 */
export const StateIcon = ({ state }: { readonly state: unknown }): JSX.Element => (
  <svg class="mark" style={stateColourStyle(state)} aria-hidden="true">
    <use href={`#${String(state ?? 'INVALID')}`} />
  </svg>
)

/**
 * Renders untrusted text, such as a device, mailbox or server name, inside `<bdi>`, so that
 * right-to-left characters cannot reorder the surrounding text. Unicode direction controls are
 * replaced, because they could make one name look like another.
 */
export const IsolatedText = ({ children }: { readonly children: string }): JSX.Element => (
  <bdi dir="ltr">
    {children.replaceAll(/[\u061C\u200E\u200F\u202A-\u202E\u2066-\u2069]/g, '\uFFFD')}
  </bdi>
)

/**
 * Renders a name from the phone book, in the direction of its script. The name has a line of its
 * own, so its direction controls cannot affect other text.
 */
export const DisplayName = ({ name }: { readonly name: string }): JSX.Element | null =>
  name === '' ? null : <bdi class="name">{name}</bdi>

interface NotesProps {
  readonly notes: readonly Note[]
  readonly isShort?: boolean
}

export const Notes = ({ notes, isShort }: NotesProps): JSX.Element => (
  <>
    {notes.map(({ kind, text, shortText = text }) => (
      <Fragment key={kind}>
        <span class={`note ${kind}`}>{isShort ? shortText : text}</span>{' '}
      </Fragment>
    ))}
  </>
)
