/**
 * The web UI's wrappers for the browser's local storage and console. Storage errors are logged and
 * ignored, because a browser may deny access to its storage.
 */

export function readLocalStorage(name: string): string | undefined {
  try {
    return localStorage.getItem(name) ?? undefined
  } catch (error) {
    logFailure('browser storage is unavailable', error)
    return undefined
  }
}

export function writeLocalStorage(name: string, value: string): void {
  try {
    localStorage.setItem(name, value)
  } catch (error) {
    logFailure('browser storage is unavailable', error)
  }
}

/** Logs a failure to the browser console, for errors that the user does not need to see. */
export function logFailure(message: string, error: unknown): void {
  // oxlint-disable-next-line no-console -- A browser has no other log.
  console.debug(message, error)
}
