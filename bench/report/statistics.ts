/** `low` and `high` are the 5th and 95th percentiles. Below 20 samples, those are the extremes. */
export interface Summary {
  readonly low: number
  readonly median: number
  readonly high: number
}

export function summarise(samples: readonly number[]): Summary {
  const sorted = samples.toSorted((a, b) => a - b)
  const quantile = (fraction: number): number => sorted[Math.floor(sorted.length * fraction)]!
  const lowerMiddle = sorted[Math.floor((sorted.length - 1) / 2)]!
  return { low: quantile(0.05), median: (lowerMiddle + quantile(0.5)) / 2, high: quantile(0.95) }
}

/** Rounds to two significant digits, because a third would differ from run to run. */
export function formatFigure(value: number): string {
  return value.toLocaleString('en', { maximumSignificantDigits: 2 })
}

/** Formats a figure of a suite that may have stopped waiting at `limitMs`. */
export function formatCapped(value: number, limitMs = Infinity): string {
  return value < limitMs ? formatFigure(value) : `over ${formatFigure(limitMs / 1000)} s`
}
