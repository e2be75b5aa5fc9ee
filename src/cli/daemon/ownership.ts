/** Explains a start that fails because a run as another user left files in the data directory. */
import { lstatSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { isBug } from '../../cluster/telemetry.ts'
import { LampfieldError } from '../../model/error.ts'

/** Returns the error of a start, with `chown` as its remedy if that is the right one. */
export function explainOwnership(error: unknown, directory: string): unknown {
  const isUnusable = error instanceof LampfieldError && error.code === 'data-directory-unusable'
  const user = process.getuid?.() ?? 0
  const foreign = isUnusable && user !== 0 ? foreignFile(directory, user) : undefined
  if (foreign === undefined) return error

  const quoted = `'${directory.replaceAll("'", String.raw`'\''`)}'`
  return new LampfieldError(
    'data-directory-unusable',
    `${foreign} belongs to another user, probably after a run as root. The data is still there: ` +
      `run as root "chown -R ${user} ${quoted}", and start again`,
    { cause: error },
  )
}

/** A directory that is another user's as a whole may be that of another node, so it has none. */
function foreignFile(directory: string, user: number): string | undefined {
  const isOwn = (path: string): boolean => lstatSync(path).uid === user
  const search = (folder: string): string | undefined => {
    for (const entry of readdirSync(folder, { withFileTypes: true })) {
      const path = join(folder, entry.name)
      if (!isOwn(path) && entry.name !== 'lost+found') return path

      const found = entry.isDirectory() && isOwn(path) ? search(path) : undefined
      if (found !== undefined) return found
    }
    return undefined
  }

  try {
    return statSync(directory).uid === user ? search(directory) : undefined
  } catch (error) {
    if (isBug(error)) throw error
    // The original error of the start is reported instead.
    return undefined
  }
}
