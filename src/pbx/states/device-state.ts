/**
 * Asterisk's device states, such as `INUSE` and `RINGING`, and its rules for combining several
 * states into one.
 */
import { invalidArgument } from '../../engine/model/error.ts'

/**
 * The names of all device states. The index of each name is Asterisk's numeric code for that state.
 *
 * @example
 * ```ts
 * import { deviceStates } from 'lampfield'
 *
 * console.log(deviceStates.includes('RINGINUSE'))
 * ```
 */
export const deviceStates = [
  'UNKNOWN',
  'NOT_INUSE',
  'INUSE',
  'BUSY',
  'INVALID',
  'UNAVAILABLE',
  'RINGING',
  'RINGINUSE',
  'ONHOLD',
] as const

/**
 * The state of a device such as a phone, as Asterisk names it: for example `INUSE` or `RINGING`.
 */
export type DeviceState = (typeof deviceStates)[number]

/** Device states in ascending precedence, as in Asterisk's `ast_devstate_aggregate_result`. */
const statesByPrecedence: readonly DeviceState[] = [
  'INVALID',
  'UNKNOWN',
  'UNAVAILABLE',
  'NOT_INUSE',
  'ONHOLD',
  'RINGING',
  'INUSE',
  'BUSY',
  'RINGINUSE',
]

export const isDeviceState = (value: unknown): value is DeviceState =>
  deviceStates.includes(value as DeviceState)

/**
 * Parses the name of a device state, ignoring case. Throws for an unknown name, whereas Asterisk
 * would treat it as UNKNOWN and so hide a typo.
 */
export function parseDeviceState(text: string): DeviceState {
  const state = text.toUpperCase()
  if (isDeviceState(state)) return state
  throw invalidArgument(
    `"${text.slice(0, 40)}" is not a device state: use one of ${deviceStates.join(', ')}`,
  )
}

/**
 * Aggregates device states as Asterisk does. The state with the highest precedence wins, except
 * that ringing and in-use states together give RINGINUSE. The order of the states does not matter,
 * and an empty list gives INVALID.
 */
export function combineDeviceStates(states: Iterable<DeviceState>): DeviceState {
  const distinctStates = new Set(states)
  const isInUse =
    distinctStates.has('INUSE') || distinctStates.has('ONHOLD') || distinctStates.has('BUSY')
  if (distinctStates.has('RINGING') && isInUse) return 'RINGINUSE'
  return statesByPrecedence.findLast((state) => distinctStates.has(state)) ?? 'INVALID'
}
