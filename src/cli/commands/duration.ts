/** Reads the durations that people type. */
import { invalid } from '../../model/error.ts'
import { ttlMaxMs } from '../../model/crdt/version.ts'
import type { OptionsOf } from '../command.ts'

const unitMs = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** Reads `90s`, `30m`, `2d`, or several parts such as `1h30m`. */
export function durationMs(duration: string): number {
  const text = duration.trim().toLowerCase()
  if (!/^(\d{1,5} ?[smhd] *){1,4}$/.test(text)) {
    throw invalid(`"${duration}" is not a duration such as 30m or 1h`)
  }
  const parts = [...text.matchAll(/(\d+) ?(\w)/g)]
  return parts.reduce(
    (sum, [, number, unit]) => sum + Number(number) * unitMs[unit as keyof typeof unitMs],
    0,
  )
}

/** Reads the value of `--for`. */
function lifetimeMs(duration: string): number {
  const ms = durationMs(duration)
  if (ms > 0 && ms <= ttlMaxMs) return ms
  throw invalid(
    `--for takes 1s to ${ttlMaxMs / unitMs.d}d, not ${duration}. Without it, the value does not expire`,
  )
}

/** The flag of the commands whose value can expire. */
export const forOption = {
  '--for <duration>': 'let it expire after this time, such as 30s or 1h30m, unless it is set again',
}

export const ttlOf = ({ for: duration }: OptionsOf<keyof typeof forOption>): number | undefined =>
  duration === undefined ? undefined : lifetimeMs(duration)
