/**
 * The web UI's wrappers for the browser's address bar, local storage and console. Storage errors are
 * logged and ignored, because a browser may deny access to its storage.
 */

/**
 * Loads the page again without the user name and password, if its URL has any, and returns whether
 * it does so. The browser remembers the login. Left in the URL, a token would be sent again at each
 * reload, even after it has been replaced.
 */
export function reloadWithoutCredentials(): boolean {
  // Chromium omits the credentials from `location`, and `replaceState` cannot remove them.
  const url = new URL(document.URL)
  if (url.username === '' && url.password === '') return false

  url.username = ''
  url.password = ''
  location.replace(url)
  return true
}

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
