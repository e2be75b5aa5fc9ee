/** Each way in which a call can fail. The comment says what the caller can rely on. */
export type ErrorCode =
  /** An argument or option is wrong. Nothing changed. */
  | 'invalid-argument'
  /** Another running node uses the data directory. Nothing changed. */
  | 'data-directory-in-use'
  /**
   * This user cannot read or write the data directory, this version does not understand it, or
   * LevelDB cannot be loaded. Nothing changed.
   */
  | 'data-directory-unusable'
  /** The store in the data directory is damaged. It was left as it is. */
  | 'store-damaged'
  /**
   * An entry could not be saved. It takes effect in the cluster, and is saved as soon as the
   * disk can be written again.
   */
  | 'not-kept'
  /** An address to listen on is in use, or does not belong to this machine. Nothing changed. */
  | 'address-unusable'
  /** A file that the user named cannot be read, or its content is wrong. Nothing changed. */
  | 'file-invalid'
  /** The node is not running. Nothing changed. */
  | 'not-running'
  /**
   * This node does not publish the channel, does not subscribe to it, or does not know it. Nothing
   * changed.
   */
  | 'channel-closed'
  /** A stated limit would be exceeded. Nothing changed. */
  | 'limit-reached'
  /** The peer is not connected or did not answer. */
  | 'peer-unreachable'
  /** The caller's signal aborted the call. */
  | 'aborted'

/**
 * The only error class of Lampfield. Compare `code`, not the message.
 *
 * @example
 * ```ts
 * import { createNode, LampfieldError } from 'lampfield'
 *
 * try {
 *   createNode({ cluster: '' })
 * } catch (error) {
 *   if (error instanceof LampfieldError && error.code === 'invalid-argument') console.log(error.message)
 * }
 * ```
 */
export class LampfieldError extends Error {
  readonly code: ErrorCode

  constructor(code: ErrorCode, message: string, options?: ErrorOptions) {
    super(message, options)
    this.name = 'LampfieldError'
    this.code = code
  }
}

/** An `invalid-argument` error. */
export const invalidArgument = (message: string): LampfieldError =>
  new LampfieldError('invalid-argument', message)

/** The message of anything that was thrown. */
export function messageOf(error: unknown): string {
  if (typeof error !== 'object' || error === null) return String(error)
  // An error of another realm is no instance of this one's `Error`.
  return 'message' in error ? String(error.message) : Object.prototype.toString.call(error)
}
