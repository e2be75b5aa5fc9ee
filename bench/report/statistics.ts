/** Summarises and formats benchmark samples. */
/**
 * The median and spread of a set of samples. `low` and `high` are the 5th and 95th percentiles,
 * which equal the minimum and maximum for fewer than 20 samples.
 */
export interface Summary {
  readonly low: number
  readonly median: number
  readonly high: number
}

/** Follows each figure that rests on one sample. */
export const oneSampleMark = '†'
export const oneSampleNote = `${oneSampleMark} One sample: a single reading, or a total over one run.`

export function summarise(samples: readonly number[]): Summary {
  const sorted = samples.toSorted((a, b) => a - b)
  const quantile = (fraction: number): number => sorted[Math.floor(sorted.length * fraction)]!
  const lowerMiddle = sorted[Math.floor((sorted.length - 1) / 2)]!
  return { low: quantile(0.05), median: (lowerMiddle + quantile(0.5)) / 2, high: quantile(0.95) }
}

/** Formats a number with two significant digits, because a third would vary between runs. */
export function formatFigure(value: number): string {
  return value.toLocaleString('en', { maximumSignificantDigits: 2 })
}

/**
 * Formats a measured time, or returns a label such as "over 30 s" if it reached `limitMs`, where
 * the suite stopped waiting.
 */
export function formatCapped(value: number, limitMs = Infinity): string {
  return value < limitMs ? formatFigure(value) : `over ${formatFigure(limitMs / 1000)} s`
}
