/** Handlers for `catch` that turn an expected failure of a request into a result. */
import { LampfieldError } from '../../model/error.ts'

const createFallback =
  (...codes: readonly string[]) =>
  <Result>(result: Result) =>
  (error: unknown): Result => {
    if (error instanceof LampfieldError && codes.includes(error.code)) return result
    throw error
  }

export const ifNotFound = createFallback('not-found')

/** The node does not subscribe to the channel. */
export const ifUnsubscribed = createFallback('channel-closed')

/** No node runs, or it belongs to another user or has another control interface. */
export const ifUnreachable = createFallback(
  'not-running',
  'data-directory-unusable',
  'peer-unreachable',
)
