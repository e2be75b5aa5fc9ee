/** Reads long listings from Asterisk's console, and detects when lines are missing from them. */
import { CommandError } from '../../../user-io/command-error.ts'
import { runAsteriskCommand } from '../../subprocess.ts'

/** How to count the rows of a listing, and where the listing states their number. */
export interface ListingFormat {
  /** Matches each row once, and so needs the `g` flag. */
  readonly row: RegExp
  /** Matches the listing's last line, and captures the number of rows. */
  readonly total: RegExp
}

/** The format of `database show` and `database showkey`. */
export const databaseFormat: ListingFormat = { row: /^\//gm, total: /^(\d+) results found/m }

const maxAttempts = 3

/**
 * Runs a console command that prints a listing, and repeats it if rows are missing.
 *
 * Workaround: Asterisk silently discards output that the console has not accepted within 100 ms,
 * which happens on a busy server. If no attempt looks complete, the longest one is returned, because
 * another version of Asterisk may only format the listing differently.
 */
export async function readListing(
  command: string,
  format: ListingFormat,
  timeoutMs?: number,
): Promise<string> {
  let longest = await runAsteriskCommand(command, timeoutMs)
  for (let attempt = 2; attempt <= maxAttempts && !isComplete(longest, format); attempt += 1) {
    try {
      const listing = await runAsteriskCommand(command, timeoutMs)
      if (isComplete(listing, format) || listing.length > longest.length) longest = listing
    } catch (error) {
      // A repetition that fails or times out must not cost the rows that have arrived.
      if (error instanceof CommandError) break
      throw error
    }
  }
  return longest
}

function isComplete(listing: string, format: ListingFormat): boolean {
  const rowCount = listing.match(format.row)?.length ?? 0
  const [, total] = format.total.exec(listing) ?? []
  // A response without rows, such as "No objects found", has no total either.
  return total === undefined ? rowCount === 0 : rowCount >= Number(total)
}
