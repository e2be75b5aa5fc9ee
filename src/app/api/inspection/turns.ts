/** Divides the work on a long listing into turns of the event loop, so that the node never blocks. */
import { setImmediate } from 'node:timers/promises'

/** Reading or serialising this many items takes a few tens of milliseconds. */
export const itemsPerTurn = 5000

/** Lets timers and sockets have their turn, if the work concerns enough items to be worth it. */
export async function pauseIfMany(itemCount: number): Promise<void> {
  if (itemCount < itemsPerTurn) return

  // In a handler of a request, the first immediate still belongs to the current turn.
  await setImmediate()
  await setImmediate()
}

/** Like `JSON.stringify`, with a pause before each batch of items. */
export async function stringifyInTurns(items: readonly unknown[]): Promise<string> {
  const batches: string[] = []
  for (let first = 0; first < items.length; first += itemsPerTurn) {
    await pauseIfMany(items.length)
    batches.push(JSON.stringify(items.slice(first, first + itemsPerTurn)).slice(1, -1))
  }
  return `[${batches.join(',')}]`
}
