/**
 * A paged list component and other helpers for those cards in the web UI's sidebar, such as
 * "Mailboxes", whose items can be filtered with the search field.
 */
import type { ComponentChildren, JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { LiveCluster } from '../data/live-cluster.ts'
import type { SearchFilter } from '../search.ts'

/** Number of items that a list shows at first, and that each click on "Show more" adds. */
const pageSize = 50

export interface SearchableCardProps {
  readonly live: LiveCluster
  readonly search: SearchFilter
}

interface PagedListProps<Item> {
  readonly label: string
  readonly items: readonly Item[]
  readonly children: (item: Item) => JSX.Element
  /** False while the items may not have arrived, so that an empty list does not say "none". */
  readonly isKnown: boolean
  readonly emptyMessage: ComponentChildren
}

/** Renders the first items of a list, followed by a "Show more" button if there are others. */
export function PagedList<Item>({
  label,
  items,
  children,
  isKnown,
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
      {items.length === 0 && <li>{isKnown ? emptyMessage : 'Not known at the moment.'}</li>}
    </ul>
  )
}

/**
 * Formats the count in a card's heading: the total, or "N found" when a search hides some items.
 */
export const formatMatchCount = (matching: readonly unknown[], all: readonly unknown[]): string =>
  matching.length === all.length
    ? all.length.toLocaleString()
    : `${matching.length.toLocaleString()} found`

/**
 * Returns the CSS classes of a card in the sidebar. A card with matching items gets the class
 * `hits`, which moves the card to the top during a search.
 */
export const cardClassOf = (matching: readonly unknown[]): string =>
  matching.length > 0 ? 'card hits' : 'card'
