/** Reads the parking lots of the Asterisk on this machine. */
import { runAsteriskCommand } from '../../subprocess.ts'

/**
 * Returns the slots of each lot, as a range such as `701-720@parkedcalls`. Without the module
 * res_parking, the console command does not exist and the result is empty.
 */
export async function readParkingSlots(): Promise<string[]> {
  const listing = await runAsteriskCommand('parking show')
  const lots = listing.matchAll(/^Parking Context *: +(.+)\nParking Spaces *: +(\d+-\d+)$/gm)
  return Array.from(lots, ([, context, range]) => `${range}@${context}`).sort()
}
