/** Small numeric helpers for the benchmarks. */
export const sum = (values: readonly number[]): number =>
  values.reduce((total, value) => total + value, 0)

/** Returns the integers from 0 to `length - 1`. */
export const range = (length: number): number[] => Array.from({ length }, (_, index) => index)
