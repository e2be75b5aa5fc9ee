/** Phrases in the messages of the command line, the setup and the daemon that have changed since the last release. */
export const commandsRewordings: readonly (readonly [before: string | RegExp, today: string])[] = []
