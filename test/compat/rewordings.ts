/** Phrases that were reworded after the last release. Empty this list at each new baseline. */
export const rewordings: readonly (readonly [before: string | RegExp, today: string])[] = [
  // The longest time to live.
  ['1s to 24d', '1s to 400d'],
  ['1 ms to 24 days', '1 ms to 400 days'],
  // The setting `forget_after`.
  ['entries_max, log_level', 'entries_max, forget_after, log_level'],
  [
    /^entries_max +\d+ +default\n/gm,
    `$&${'forget_after'.padEnd(26)}${'never'.padEnd(40)}default\n`,
  ],
]
