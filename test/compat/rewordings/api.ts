/** Phrases in the messages of the HTTP API, the engine and the bridge that have changed since the last release. */
export const apiRewordings: readonly (readonly [before: string | RegExp, today: string])[] = []
