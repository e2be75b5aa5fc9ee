/** With `questions`, a rewording applies only to the requests or commands that match. */
type Rewording = readonly [before: string | RegExp, today: string, questions?: RegExp]

/** Phrases that were reworded after the last release. Empty this list at each new baseline. */
export const rewordings: readonly Rewording[] = []
