/** What the cards share whose lists the search field filters. */
import type { ComponentChildren, JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { Live } from '../live.ts'
import type { Search } from '../search.ts'

/** A long list grows by this many lines. */
const listStep = 50

export interface SearchedProps {
  readonly live: Live
  readonly search: Search
}

interface ListProps<Item> {
  readonly label: string
  readonly items: readonly Item[]
  readonly children: (item: Item) => JSX.Element
  /** What an empty list says. */
  readonly nothing: ComponentChildren
}

/** The first lines of a list, and how many more there are. */
export function List<Item>({ label, items, children, nothing }: ListProps<Item>): JSX.Element {
  const [max, setMax] = useState(listStep)
  return (
    <ul tabIndex={0} aria-label={label}>
      {items.slice(0, max).map((item) => children(item))}
      {items.length > max && (
        <li class="more">
          <span>{`${max.toLocaleString()} of ${items.length.toLocaleString()}`}</span>
          <button type="button" onClick={() => setMax(max + listStep)}>
            Show more
          </button>
        </li>
      )}
      {items.length === 0 && <li>{nothing}</li>}
    </ul>
  )
}

/** How many lines a search has found. */
export const countOf = (found: readonly unknown[], all: readonly unknown[]): string =>
  found.length === all.length
    ? all.length.toLocaleString()
    : `${found.length.toLocaleString()} found`

/** The style sheet moves a card with hits to the top during a search. */
export const cardClassOf = (found: readonly unknown[]): string =>
  found.length > 0 ? 'card hits' : 'card'
