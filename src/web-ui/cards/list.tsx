/** What the cards share whose lists the search field filters. */
import type { ComponentChildren, JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { LiveCluster } from '../live-cluster.ts'
import type { SearchFilter } from '../search.ts'

/** A long list grows by this many lines. */
const pageSize = 50

export interface SearchableCardProps {
  readonly live: LiveCluster
  readonly search: SearchFilter
}

interface PagedListProps<Item> {
  readonly label: string
  readonly items: readonly Item[]
  readonly children: (item: Item) => JSX.Element
  /** What an empty list says. */
  readonly emptyMessage: ComponentChildren
}

/** The first lines of a list, and how many more there are. */
export function PagedList<Item>({
  label,
  items,
  children,
  emptyMessage,
}: PagedListProps<Item>): JSX.Element {
  const [shownCount, setShownCount] = useState(pageSize)
  return (
    <ul tabIndex={0} aria-label={label}>
      {items.slice(0, shownCount).map((item) => children(item))}
      {items.length > shownCount && (
        <li class="more">
          <span>{`${shownCount.toLocaleString()} of ${items.length.toLocaleString()}`}</span>
          <button type="button" onClick={() => setShownCount(shownCount + pageSize)}>
            Show more
          </button>
        </li>
      )}
      {items.length === 0 && <li>{emptyMessage}</li>}
    </ul>
  )
}

/** How many lines a search has found. */
export const formatMatchCount = (matching: readonly unknown[], all: readonly unknown[]): string =>
  matching.length === all.length
    ? all.length.toLocaleString()
    : `${matching.length.toLocaleString()} found`

/** The style sheet moves a card with hits to the top during a search. */
export const cardClassOf = (matching: readonly unknown[]): string =>
  matching.length > 0 ? 'card hits' : 'card'
