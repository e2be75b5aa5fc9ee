/** The network cards of this machine. */
import { networkInterfaces } from 'node:os'

export type Cards = ReturnType<typeof networkInterfaces>

let known: Cards = {}

/**
 * The cards that have a link and an address. To list them takes a file descriptor: while none is
 * free, the last list is returned.
 */
export function networkCards(): Cards {
  try {
    known = networkInterfaces()
  } catch {
    // Cards seldom change.
  }
  return known
}
