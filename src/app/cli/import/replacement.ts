/**
 * Guards `lampfield db import --replace`, which deletes the keys that a file lacks, against files in
 * which a key only seems to be missing.
 */
import type { DatabaseValue } from '../../api/schemas.ts'
import type { UnreadableContact } from './row.ts'

/** An import may delete this share of a family, or `ordinaryLossCount` values, without confirmation. */
const ordinaryLossRatio = 0.1
const ordinaryLossCount = 10

/** Limits the work for a cell of long text. Three formatted phone numbers have fewer groups. */
const maxDigitGroups = 20

export const isUnusualLoss = (deletedCount: number, oldCount: number): boolean =>
  deletedCount > Math.max(ordinaryLossCount, ordinaryLossRatio * oldCount)

/**
 * Returns the `existing` values that are not `imported` and may belong to an unreadable contact,
 * because they have its name, or their number occurs in its text.
 */
export function findUnreadableValues(
  existing: readonly DatabaseValue[],
  imported: readonly DatabaseValue[],
  contacts: readonly UnreadableContact[],
): DatabaseValue[] {
  const lossByName = new Map<string, number>()
  for (const { value } of existing) lossByName.set(value, (lossByName.get(value) ?? 0) + 1)
  for (const { value } of imported) lossByName.set(value, (lossByName.get(value) ?? 0) - 1)

  // A remark stands for a number only if the contact has fewer than before. Otherwise a permanent
  // "no mobile" would keep every number that the contact ever had in another column.
  const hidesNumber = ({ name, isRemark }: UnreadableContact): boolean =>
    name !== '' && (!isRemark || (lossByName.get(name) ?? 0) > 0)
  const names = new Set(contacts.filter(hidesNumber).map(({ name }) => name))
  const numbers = new Set(contacts.flatMap(({ text }) => listPossibleNumbers(text)))
  const digitsOf = (key: string): string => key.slice(key.lastIndexOf('/')).replaceAll(/\D/g, '')

  const importedKeys = new Set(imported.map(({ key }) => key))
  return existing
    .filter(({ key }) => !importedKeys.has(key))
    .filter(({ key, value }) => names.has(value) || numbers.has(digitsOf(key)))
}

/** Joins each series of adjacent groups of digits: `555-0101?` yields 555, 5550101 and 0101. */
function listPossibleNumbers(text: string): string[] {
  const groups = text.replace('(0)', ' ').match(/\d+/g)?.slice(0, maxDigitGroups) ?? []
  return groups.flatMap((_, start) =>
    groups.slice(start).map((_, index) => groups.slice(start, start + index + 1).join('')),
  )
}
