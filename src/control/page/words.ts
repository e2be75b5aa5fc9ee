/** The words and times that the page shows. */
import { builtInChannel } from '../../model/built-in-channels.ts'
import type { DeviceState } from '../../model/device-state.ts'

/** The words for the states. Those that need attention are first. */
export const words: Readonly<Record<DeviceState, string>> = {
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
export const wordOf = (state: unknown): string => words[state as DeviceState] ?? 'No state'

/** A value of any channel. Null stands for a key without a value. */
export function valueText(channel: string, value: unknown): string {
  if (channel === 'device_state') return wordOf(value)
  if (value === null) return 'Deleted'
  return builtInChannel(channel)?.format(value) ?? JSON.stringify(value)
}

/** Such as "dead: its port is closed". */
export const statusText = (status: string, reason: string | undefined): string =>
  reason === undefined ? status : `${status}: ${reason}`

/** Such as "1 server" and "3 servers". */
export const counted = (count: number, noun: string): string =>
  `${count.toLocaleString()} ${noun}${count === 1 ? '' : 's'}`

const clock = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium', hour12: false })
const minutes = new Intl.DateTimeFormat(undefined, { timeStyle: 'short', hour12: false })
const day = new Intl.DateTimeFormat(undefined, { month: 'short', day: 'numeric' })

/** The time of day, with the date if it was not today. */
function timeWith(format: Intl.DateTimeFormat, time: string | number): string {
  const date = new Date(time)
  return date.toDateString() === new Date().toDateString()
    ? format.format(date)
    : `${day.format(date)} ${format.format(date)}`
}
/** With seconds. */
export const clockTime = (time: string | number): string => timeWith(clock, time)
/** With minutes only. */
export const shortTime = (time: string | number): string => timeWith(minutes, time)

/** Follows the other details of a value. It is empty for one that does not expire. */
export const expiryNote = (expiresAt: number | undefined): string =>
  expiresAt === undefined ? '' : ` · expires ${clockTime(expiresAt)}`

/** A duration for people. */
export function span(ms: number): string {
  if (ms < 1000) return `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`
  const [days, hours, minutes] = [ms / 86_400_000, ms / 3_600_000, ms / 60_000].map(Math.floor) as [
    number,
    number,
    number,
  ]
  if (days > 0) return `${days} d ${hours % 24} h`
  if (hours > 0) return `${hours} h ${minutes % 60} min`
  return minutes > 0 ? `${minutes} min` : `${Math.round(ms / 1000)} s`
}
