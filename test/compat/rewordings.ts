/** Phrases that were reworded after the last release. Empty this list at each new baseline. */
export const rewordings: readonly (readonly [before: string | RegExp, today: string])[] = []
