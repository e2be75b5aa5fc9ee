/** The words and times that the page shows. */
import { findBuiltInChannel } from '../model/built-in-channels.ts'
import type { DeviceState } from '../model/device-state.ts'

/** The words for the states. Those that need attention are first. */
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

/** A value of any channel. Null stands for a key without a value. */
export function formatValue(channel: string, value: unknown): string {
  if (channel === 'device_state') return stateLabelOf(value)
  if (value === null) return 'Deleted'
  return findBuiltInChannel(channel)?.format(value) ?? JSON.stringify(value)
}

/** Such as "dead: its port is closed". */
export const formatStatus = (status: string, reason: string | undefined): string =>
  reason === undefined ? status : `${status}: ${reason}`

/** Such as "1 server" and "3 servers". */
export const formatCount = (count: number, noun: string): string =>
  `${count.toLocaleString()} ${noun}${count === 1 ? '' : 's'}`

const timeWithSecondsFormat = new Intl.DateTimeFormat(undefined, {
  timeStyle: 'medium',
  hour12: false,
})
const shortTimeFormat = new Intl.DateTimeFormat(undefined, { timeStyle: 'short', hour12: false })
const dayFormat = new Intl.DateTimeFormat(undefined, { month: 'short', day: 'numeric' })

/** The time of day, with the date if it was not today. */
function formatTimeWith(format: Intl.DateTimeFormat, time: string | number): string {
  const date = new Date(time)
  return date.toDateString() === new Date().toDateString()
    ? format.format(date)
    : `${dayFormat.format(date)} ${format.format(date)}`
}
/** With seconds. */
export const formatTime = (time: string | number): string =>
  formatTimeWith(timeWithSecondsFormat, time)
/** With minutes only. */
export const formatShortTime = (time: string | number): string =>
  formatTimeWith(shortTimeFormat, time)

/** Follows the other details of a value. It is empty for one that does not expire. */
export const formatExpiryNote = (expiresAt: number | undefined): string =>
  expiresAt === undefined ? '' : ` · expires ${formatTime(expiresAt)}`

/** A duration for people. */
export function formatDuration(ms: number): string {
  if (ms < 1000) return `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`
  const [days, hours, wholeMinutes] = [ms / 86_400_000, ms / 3_600_000, ms / 60_000].map(
    Math.floor,
  ) as [number, number, number]
  if (days > 0) return `${days} d ${hours % 24} h`
  if (hours > 0) return `${hours} h ${wholeMinutes % 60} min`
  return wholeMinutes > 0 ? `${wholeMinutes} min` : `${Math.round(ms / 1000)} s`
}
