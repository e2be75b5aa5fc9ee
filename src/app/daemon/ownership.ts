/**
 * Adds a remedy to the daemon's startup error if the likely cause is a file that another user,
 * usually root, left in the data directory.
 */
import { lstatSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { isBug } from '../../engine/basics/telemetry.ts'
import { LampfieldError } from '../../engine/model/error.ts'

/**
 * If the daemon failed to start because its data directory is unusable, and that directory contains
 * another user's file, returns an error that recommends `chown`. Returns any other error unchanged.
 */
export function addOwnershipRemedy(error: unknown, directory: string): unknown {
  const isUnusable = error instanceof LampfieldError && error.code === 'data-directory-unusable'
  const uid = process.getuid?.() ?? 0
  const foreignFilePath = isUnusable && uid !== 0 ? findForeignFile(directory, uid) : undefined
  if (foreignFilePath === undefined) return error

  const quotedDirectory = `'${directory.replaceAll("'", String.raw`'\''`)}'`
  return new LampfieldError(
    'data-directory-unusable',
    `${foreignFilePath} belongs to another user, probably after a run as root. The data is still there: ` +
      `run as root "chown -R ${uid} ${quotedDirectory}", and start again`,
    { cause: error },
  )
}

/**
 * Returns the first path in a data directory that is not owned by `uid`. Returns undefined if the
 * directory itself has another owner, because it may then belong to a different node.
 */
function findForeignFile(directory: string, uid: number): string | undefined {
  const isOwnedByUser = (path: string): boolean => lstatSync(path).uid === uid
  const search = (folder: string): string | undefined => {
    for (const entry of readdirSync(folder, { withFileTypes: true })) {
      const path = join(folder, entry.name)
      if (!isOwnedByUser(path) && entry.name !== 'lost+found') return path

      const foreignPath = entry.isDirectory() && isOwnedByUser(path) ? search(path) : undefined
      if (foreignPath !== undefined) return foreignPath
    }
    return undefined
  }

  try {
    return statSync(directory).uid === uid ? search(directory) : undefined
  } catch (error) {
    if (isBug(error)) throw error
    // The data directory could not be searched for another user's files. Report none, so that the
    // caller shows the original startup error.
    return undefined
  }
}
