/** What the page uses of the browser beside the network. A browser can refuse its storage. */

export function readLocalStorage(name: string): string | undefined {
  try {
    return localStorage.getItem(name) ?? undefined
  } catch (error) {
    logFailure('the browser refuses its storage', error)
    return undefined
  }
}

export function writeLocalStorage(name: string, value: string): void {
  try {
    localStorage.setItem(name, value)
  } catch (error) {
    logFailure('the browser refuses its storage', error)
  }
}

/** Logs a failure that the page can do without showing. */
export function logFailure(message: string, error: unknown): void {
  // oxlint-disable-next-line no-console -- A browser has no other log.
  console.debug(message, error)
}
