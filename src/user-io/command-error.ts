/**
 * Thrown when a CLI command fails for a reason outside the node, such as a file that it must not
 * change or an Asterisk that does not respond. The message includes the remedy, and the process
 * exits with code 1.
 */
export class CommandError extends Error {}
