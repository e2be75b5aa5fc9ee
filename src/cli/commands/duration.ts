/** Parses the durations given on the command line, such as the value of `--for`. */
import { invalidArgument } from '../../model/error.ts'
import { maxTtlMs } from '../../model/crdt/version.ts'
import type { OptionsOf } from '../command.ts'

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

/** Parses the value of `--for`, and checks that it is within the allowed range for a TTL. */
function parseTtlMs(duration: string): number {
  const ms = parseDurationMs(duration)
  if (ms > 0 && ms <= maxTtlMs) return ms
  throw invalidArgument(
    `--for takes 1s to ${maxTtlMs / msPerUnit.d}d, not ${duration}. Without it, the value does not expire`,
  )
}

/** The `--for` flag, shared by the commands that can write a value with a TTL. */
export const ttlFlag = {
  '--for <duration>':
    'expire the value after this time, such as 30s or 1h30m, unless it is set again',
}

export const parseTtlOption = ({
  for: duration,
}: OptionsOf<keyof typeof ttlFlag>): number | undefined =>
  duration === undefined ? undefined : parseTtlMs(duration)
