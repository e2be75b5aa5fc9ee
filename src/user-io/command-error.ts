/**
 * A command cannot do its work for a reason outside the node, such as a file that it must not
 * change or an Asterisk that does not answer. The message has the remedy, and the exit code is 1.
 */
export class CommandError extends Error {}
