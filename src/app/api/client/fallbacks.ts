/**
 * Promise `catch` handlers that turn an expected API error into a fallback value, as in
 * `request.catch(ifNotFound(undefined))`. Other errors are rethrown.
 */
import { LampfieldError } from '../../../engine/model/error.ts'

const createFallbackFactory =
  (...codes: readonly string[]) =>
  <Result>(result: Result) =>
  (error: unknown): Result => {
    if (error instanceof LampfieldError && codes.includes(error.code)) return result
    throw error
  }

export const ifNotFound = createFallbackFactory('not-found')

/** Resolves with whether a request found the key or server that it names. */
export const wasFound = (request: Promise<unknown>): Promise<boolean> =>
  request.then(() => true, ifNotFound(false))

/**
 * Returns a `catch` handler that yields a fallback value if the node does not subscribe to the
 * requested channel.
 */
export const ifUnsubscribed = createFallbackFactory('channel-closed')

/**
 * Returns a `catch` handler that yields a fallback value if the daemon is not running, belongs to
 * another user, or has an incompatible API version.
 */
export const ifUnreachable = createFallbackFactory(
  'not-running',
  'data-directory-unusable',
  'peer-unreachable',
)
