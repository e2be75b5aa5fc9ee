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

export interface Listing {
  /** The complete listing, or else the attempt with the most rows. */
  readonly text: string
  readonly isComplete: boolean
}

/** Thrown instead of drawing a conclusion from a listing that lacks rows. */
export class IncompleteListingError extends CommandError {
  constructor(command: string) {
    super(
      `could not check "${command}", because Asterisk's console dropped a part of the output: try again when the server is less busy`,
    )
  }
}

/**
 * Runs a console command that prints a listing, and repeats it if rows are missing.
 *
 * Workaround: Asterisk silently discards output that the console has not accepted within 100 ms,
 * which happens on a busy server.
 */
export async function readListing(
  command: string,
  format: ListingFormat,
  timeoutMs?: number,
): Promise<Listing> {
  let longest = { text: '', rowCount: 0 }

  for (let attempt = 1; attempt <= maxAttempts; attempt += 1) {
    let text: string
    try {
      text = await runAsteriskCommand(command, timeoutMs)
    } catch (error) {
      // A repetition that fails or times out must not cost the rows that have arrived.
      if (attempt > 1 && error instanceof CommandError) break
      throw error
    }

    const rowCount = text.match(format.row)?.length ?? 0
    if (rowCount > longest.rowCount) longest = { text, rowCount }

    // A response such as "No objects found" has no total. It is believed unless rows have arrived.
    const [, total] = format.total.exec(text) ?? []
    const isEmptyListing = longest.rowCount === 0 && text.trim() !== ''
    const isComplete = total === undefined ? isEmptyListing : rowCount >= Number(total)
    if (isComplete) return { text, isComplete }
  }
  return { text: longest.text, isComplete: false }
}

/** Like `readListing`, but throws an `IncompleteListingError` if rows are missing. */
export async function readCompleteListing(
  command: string,
  format: ListingFormat,
  timeoutMs?: number,
): Promise<string> {
  const { text, isComplete } = await readListing(command, format, timeoutMs)
  if (!isComplete) throw new IncompleteListingError(command)
  return text
}
