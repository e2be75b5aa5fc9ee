/** The cache of Debian systems and earlier releases, which take minutes to create. */
import { accessSync, constants, existsSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join, resolve } from 'node:path'

/** Returns whether this user can write to the directory, or create it. */
function isWritable(directory: string): boolean {
  if (!existsSync(directory)) return isWritable(dirname(directory))
  try {
    accessSync(directory, constants.W_OK)
    return true
  } catch {
    return false
  }
}

/**
 * The cache's directory. All checkouts share it, and `npm ci` leaves it alone, unless the user has
 * no writable home directory. It is never in /tmp, where another user could plant code.
 */
export function sharedCacheDirectory(repository: string): string {
  const userCache = process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache')
  const candidates = ['/var/cache/lampfield-test', join(userCache, 'lampfield-test')]
  return resolve(
    process.env['LAMPFIELD_TEST_CACHE'] ??
      candidates.find(isWritable) ??
      join(repository, 'node_modules/.cache/lampfield-test'),
  )
}
