/** The `--for` flag, which gives a value a time to live (TTL). */
import { invalidArgument } from '../../../engine/model/error.ts'
import { maxTtlDays, maxTtlMs } from '../../../engine/model/crdt/version.ts'
import { parseDurationMs } from '../../user-io/duration.ts'
import type { OptionsOf } from '../command.ts'

/** Parses the value of `--for`, and checks that it is within the allowed range for a TTL. */
function parseTtlMs(duration: string): number {
  const ms = parseDurationMs(duration)
  if (ms > 0 && ms <= maxTtlMs) return ms
  throw invalidArgument(
    `--for takes 1s to ${maxTtlDays}d, not ${duration}. Without it, the value does not expire`,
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
