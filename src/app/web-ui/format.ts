/** Formats states, values, counts and times for display in the web UI. */
import { findBuiltInChannel } from '../../pbx/states/built-in-channels.ts'
import type { DeviceState } from '../../pbx/states/device-state.ts'
import type { KeyState } from './data/state-store.ts'

/**
 * The display label of each device state. The legend above the lamp grid begins in this
 * order, so those that need attention come first.
 */
export const stateLabels: Readonly<Record<DeviceState, string>> = {
  RINGING: 'Ringing',
  RINGINUSE: 'Ringing, in use',
  INUSE: 'In use',
  BUSY: 'Busy',
  ONHOLD: 'On hold',
  NOT_INUSE: 'Not in use',
  UNAVAILABLE: 'Unavailable',
  UNKNOWN: 'Unknown',
  INVALID: 'Invalid',
}
export const stateLabelOf = (state: unknown): string =>
  stateLabels[state as DeviceState] ?? 'No state'

export const formatLampState = ({ value, lastKnownAt }: KeyState): string =>
  lastKnownAt === undefined ? stateLabelOf(value) : `Last known at ${formatShortTime(lastKnownAt)}`

/**
 * Formats a value for display, such as a device state or the message counts of a mailbox. Null
 * means that the key has no value.
 */
export function formatValue(channel: string, value: unknown): string {
  if (channel === 'device_state') return stateLabelOf(value)
  if (value === null) return 'Deleted'
  return findBuiltInChannel(channel)?.format(value) ?? JSON.stringify(value)
}

/** Formats a member's status with its reason, such as "dead: its port is closed". */
export const formatStatus = (status: string, reason: string | undefined): string =>
  reason === undefined ? status : `${status}: ${reason}`

/** Formats a count with its noun, such as "1 server" or "3 servers". */
export const formatCount = (count: number, noun: string, plural = `${noun}s`): string =>
  `${count.toLocaleString()} ${count === 1 ? noun : plural}`

const timeWithSecondsFormat = new Intl.DateTimeFormat(undefined, {
  timeStyle: 'medium',
  hour12: false,
})
const shortTimeFormat = new Intl.DateTimeFormat(undefined, { timeStyle: 'short', hour12: false })
const dayFormat = new Intl.DateTimeFormat(undefined, { month: 'short', day: 'numeric' })
const dateFormat = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium' })

/** Formats a time of day, preceded by the date unless it is today. */
function formatTimeWith(format: Intl.DateTimeFormat, time: string | number): string {
  const date = new Date(time)
  const today = new Date()
  if (date.toDateString() === today.toDateString()) return format.format(date)

  const isThisYear = date.getFullYear() === today.getFullYear()
  return `${(isThisYear ? dayFormat : dateFormat).format(date)} ${format.format(date)}`
}
/** Formats a time of day with seconds, preceded by the date unless it is today. */
export const formatTime = (time: string | number): string =>
  formatTimeWith(timeWithSecondsFormat, time)
/** Formats a time of day without seconds, preceded by the date unless it is today. */
export const formatShortTime = (time: string | number): string =>
  formatTimeWith(shortTimeFormat, time)

/**
 * Returns the " · expires …" suffix for the details of a value, or an empty string if the value
 * does not expire.
 */
export const formatExpiryNote = (expiresAt: number | undefined): string =>
  expiresAt === undefined ? '' : ` · expires ${formatTime(expiresAt)}`

/** Returns a sentence that says what a key of the shared values holds. */
export function describeContent(content: {
  readonly value?: string | undefined
  readonly expiresAt?: number | undefined
}): string {
  const { value, expiresAt } = content
  if (value === undefined) return 'It is deleted.'
  const expiry = expiresAt === undefined ? 'does not expire' : `expires at ${formatTime(expiresAt)}`
  return `Its value is now "${value}", and it ${expiry}.`
}

/** Formats a duration in the most suitable units, such as "2.5 ms" or "3 h 20 min". */
export function formatDuration(ms: number): string {
  if (ms < 1000) return `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`
  const [days, hours, wholeMinutes] = [ms / 86_400_000, ms / 3_600_000, ms / 60_000].map(
    Math.floor,
  ) as [number, number, number]
  if (days > 0) return `${days} d ${hours % 24} h`
  if (hours > 0) return `${hours} h ${wholeMinutes % 60} min`
  return wholeMinutes > 0 ? `${wholeMinutes} min` : `${Math.round(ms / 1000)} s`
}

/** The most characters of a server's name that fit on the map. */
const maxNameLength = 14

/** Shortens a long name to its beginning, and the part that tells it from the most similar name. */
export function abbreviateName(name: string, allNames: readonly string[]): string {
  const letters = Array.from(name)
  if (letters.length <= maxNameLength) return name

  const differences = allNames
    .filter((other) => other !== name)
    .map((other) => Array.from(other))
    .map((other) => [...letters, ''].findIndex((letter, index) => letter !== other[index]))
  const end = Math.min(
    letters.length,
    Math.max(maxNameLength - 1, ...differences.map((index) => index + 3)),
  )
  const kept =
    end < maxNameLength
      ? letters.slice(0, end)
      : [...letters.slice(0, 4), '…', ...letters.slice(end - 8, end)]
  return kept.join('') + (end < letters.length ? '…' : '')
}
