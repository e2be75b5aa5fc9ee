/**
 * What LevelDB and the file system report, as errors with a remedy. Only their messages tell it.
 */
import { types } from 'node:util'
import { LampfieldError } from '../../model/error.ts'

/** abstract-level wraps the reason in "database failed to open". */
function rootCauseOf(error: unknown): NodeJS.ErrnoException {
  let reason = error as Error
  // `instanceof` would miss an error of another realm, such as one of Node.js under Jest.
  while (types.isNativeError(reason.cause)) reason = reason.cause
  return reason
}

export const isDiskFull = (error: unknown): boolean =>
  /no space left|quota exceeded/i.test(rootCauseOf(error).message)

/** Returns a handler for `catch` that gives this result for a missing file, and throws otherwise. */
export const fallbackIfMissing =
  <Result>(result: Result) =>
  (error: NodeJS.ErrnoException): Result => {
    if (error.code === 'ENOENT') return result
    throw error
  }

/** The error for a store that cannot be opened or read. */
export function unusableStoreError(directory: string, cause: unknown): LampfieldError {
  if (cause instanceof LampfieldError) return cause
  const { code, message: reason } = rootCauseOf(cause)

  if (code === 'LEVEL_LOCKED') return storeInUseError(directory, { cause })

  // Only certain damage is called so, because the remedy gives up the data. LevelDB reports a file
  // that is missing or cut off as an I/O error.
  const isIncomplete = /(MANIFEST-\d+|\.ldb|\.sst): (No such file|Invalid argument)/.test(reason)
  if (code === 'LEVEL_CORRUPTION' || cause instanceof SyntaxError || isIncomplete) {
    return damagedStoreError(directory, reason, { cause })
  }

  const isForbidden = /permission denied|not permitted|read-only|not a directory/i.test(reason)
  const remedy = isForbidden
    ? ': let this user write there, or choose another one with --data-dir'
    : ''
  const message = `${directory} cannot be used (${reason})${remedy}`
  return new LampfieldError('data-directory-unusable', message, { cause })
}

export function storeInUseError(directory: string, options?: ErrorOptions): LampfieldError {
  const message = `another node uses ${directory}: stop it, or give this one another data directory`
  return new LampfieldError('data-directory-in-use', message, options)
}

export function damagedStoreError(
  directory: string,
  reason: string,
  options?: ErrorOptions,
): LampfieldError {
  const remedy = `restore a copy, or move it away (mv ${directory} ${directory}.damaged) and start again`
  const message = `the store in ${directory} is damaged (${reason}). It was left as it is: ${remedy}`
  return new LampfieldError('store-damaged', message, options)
}

/** The error for a write that has failed. */
export function writeFailedError(directory: string, cause: unknown): LampfieldError {
  const remedy = isDiskFull(cause) ? ': free some disk space' : ''
  const message = `${directory} cannot be written (${rootCauseOf(cause).message})${remedy}`
  return new LampfieldError('not-kept', message, { cause })
}
