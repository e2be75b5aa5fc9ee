/**
 * Whether the tests run at the full level, as `.ci/run full` does. That level runs every test in
 * its real size. The gate runs a sample of each kind of test, with fewer seeds, servers and keys.
 */
export const isFullLevel: boolean = process.env['TEST_LEVEL'] === 'full'

/**
 * Returns the given test cases at the full level, and none in the gate. Unlike a skipped test, a
 * case that is left out this way does not appear in the report.
 */
export const atFullLevel = <const Case>(...cases: Case[]): Case[] => (isFullLevel ? cases : [])

/**
 * Selects from a list of releases in ascending order. The gate tests the oldest and the latest, and
 * the full level tests all.
 */
export const releasesAtLevel = <Item>(releases: readonly Item[]): Item[] =>
  releases.filter((_, index) => isFullLevel || index === 0 || index === releases.length - 1)

/** Returns how often to repeat a fault with random timing. The gate runs a fifth of the rounds. */
export const roundsAtLevel = (rounds: number): number =>
  isFullLevel ? rounds : Math.ceil(rounds / 5)

/** Returns the size of a test, such as its number of keys, at the current level. */
export const sizeAtLevel = (sizes: { gate: number; full: number }): number =>
  isFullLevel ? sizes.full : sizes.gate
