/**
 * Thrown when a CLI command fails for a reason outside the node, for example because a file must
 * not be overwritten or Asterisk does not respond. The message says how to fix the problem, and the
 * process exits with code 1.
 */
export class CommandError extends Error {}
