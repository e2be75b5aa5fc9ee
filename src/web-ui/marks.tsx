/** How states and names are drawn everywhere on the page. */
import type { CSSProperties, JSX } from 'preact'

/** For the style of an element: makes the colour of a state its `--state`. */
export const stateColourStyle = (state: unknown): CSSProperties => ({
  '--state': `var(--${String(state ?? 'INVALID')})`,
})

/** The shape of a state in its colour. */
export const StateIcon = ({ state }: { readonly state: unknown }): JSX.Element => (
  <svg class="mark" style={stateColourStyle(state)} aria-hidden="true">
    <use href={`#${String(state ?? 'INVALID')}`} />
  </svg>
)

/**
 * The name of a device, mailbox or server as text of its own: it neither turns the text around it
 * nor hides its own order.
 */
export const IsolatedText = ({ children }: { readonly children: string }): JSX.Element => (
  <bdi dir="ltr">
    {children.replaceAll(/[\u061C\u200E\u200F\u202A-\u202E\u2066-\u2069]/g, '\uFFFD')}
  </bdi>
)
