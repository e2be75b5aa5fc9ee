/**
 * The seeds of tests that draw random timings. Such a test must pass with any seed: the variable
 * `SEED` selects the first one, and the nightly job sets it to a new number.
 */
import { sizeAtLevel } from './level.ts'

export const firstSeed = Number(process.env['SEED'] ?? 1)

export const seedsAtLevel = (counts: { gate: number; full: number }): number[] =>
  Array.from({ length: sizeAtLevel(counts) }, (_, index) => firstSeed + index)
