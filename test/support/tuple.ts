/** Types for arrays of a known length, which tests can destructure without assertions. */

/** An array of exactly `Length` items, or a plain array if the length is not a literal type. */
export type Tuple<Item, Length extends number, Items extends Item[] = []> = number extends Length
  ? Item[]
  : Length extends Items['length']
    ? Items
    : Tuple<Item, Length, [...Items, Item]>

/** Returns `items` as a tuple, and throws if their number is not `length`. */
export function toTuple<Item, Length extends number>(
  length: Length,
  items: readonly Item[],
): Tuple<Item, Length> {
  if (items.length !== length) throw new Error(`expected ${length} items, not ${items.length}`)
  return items as Tuple<Item, Length>
}
