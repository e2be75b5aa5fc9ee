/** Parses the durations that people write in flags and settings. */
import { invalidArgument } from '../../engine/model/error.ts'

const msPerUnit = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** Converts a duration such as `90s`, `30m`, `2d` or `1h30m` to milliseconds. */
export function parseDurationMs(duration: string): number {
  const text = duration.trim().toLowerCase()
  if (!/^(\d{1,5} ?[smhd] *){1,4}$/.test(text)) {
    throw invalidArgument(`"${duration}" is not a duration such as 30m or 1h`)
  }
  const parts = [...text.matchAll(/(\d+) ?(\w)/g)]
  return parts.reduce(
    (sum, [, number, unit]) => sum + Number(number) * msPerUnit[unit as keyof typeof msPerUnit],
    0,
  )
}
