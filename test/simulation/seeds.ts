/** Selects the seeds with which the tests run random histories, and reports the one that fails. */
import { isFullLevel } from '../support/level.ts'

export interface Seeds {
  /** The gate runs the seeds from 1 to this number. */
  readonly gate: number
  /** The full level runs the seeds from 1 to this number. */
  readonly full: number
  /**
   * Seeds that once exposed a bug, which the full level adds. Any change to the engine or a
   * generator changes the history that a seed produces, so each bug also needs its own test, or an
   * entry in `mutants/mutants.ts`.
   */
  readonly regressions?: readonly number[]
}

export function seedsOf({ gate, full, regressions = [] }: Seeds): number[] {
  const upTo = (length: number): number[] => Array.from({ length }, (_, index) => index + 1)
  return isFullLevel ? [...upTo(full), ...regressions] : upTo(gate)
}

/** Waits for a history. If it fails, the error includes the command that repeats it. */
export async function withRepeatCommand(history: Promise<void>, command: string): Promise<void> {
  await history.catch((cause: Error) => {
    throw new Error(`${cause.message}\nRepeat it with: ${command} --verbose`, { cause })
  })
}
