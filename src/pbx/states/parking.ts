/**
 * The slots of a parking lot, written as a range such as `701-720@parkedcalls`. The device of one
 * slot is `park:701@parkedcalls`.
 */
import { invalidArgument } from '../../engine/model/error.ts'

const rangePattern = /^(\d+)-(\d+)@(.+)$/

export function parseSlotRange(text: string): string {
  const [, first, last] = rangePattern.exec(text) ?? []
  if (Number(first) <= Number(last)) return text
  throw invalidArgument(
    `"${text.slice(0, 64)}" is not a range of parking slots such as 701-720@parkedcalls`,
  )
}

export const firstSlotOf = (range: string): string => range.replace(rangePattern, 'park:$1@$3')

export function isSlotInRange(device: string, range: string): boolean {
  const [, slot, slotContext] = /^park:(\d+)@(.+)$/.exec(device) ?? []
  const [, first, last, context] = rangePattern.exec(range) ?? []
  return slotContext === context && Number(first) <= Number(slot) && Number(slot) <= Number(last)
}
