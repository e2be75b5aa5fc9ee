/** Reads long listings from Asterisk's console, and detects when lines are missing from them. */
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
 * which happens on a busy server. If every attempt looks incomplete, the last one is returned,
 * because another version of Asterisk may only format the listing differently.
 */
export async function readListing(
  command: string,
  format: ListingFormat,
  timeoutMs?: number,
): Promise<string> {
  for (let attempt = 1; ; attempt += 1) {
    const listing = await runAsteriskCommand(command, timeoutMs)
    if (isComplete(listing, format) || attempt === maxAttempts) return listing
  }
}

function isComplete(listing: string, format: ListingFormat): boolean {
  const rowCount = listing.match(format.row)?.length ?? 0
  const [, total] = format.total.exec(listing) ?? []
  // A response without rows, such as "No objects found", has no total either.
  return total === undefined ? rowCount === 0 : rowCount >= Number(total)
}
