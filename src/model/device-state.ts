/** Device states, and Asterisk's rules that combine them. */
import { invalidArgument } from './error.ts'

/**
 * All device states. The position is Asterisk's number of the state.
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

/** What a device is doing. */
export type DeviceState = (typeof deviceStates)[number]

/** From low to high, as in Asterisk's `ast_devstate_aggregate_result`. */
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
 * Reads the name of a state in any case. Asterisk takes all other text for UNKNOWN, which would
 * hide a typing error.
 */
export function parseDeviceState(text: string): DeviceState {
  const state = text.toUpperCase()
  if (isDeviceState(state)) return state
  throw invalidArgument(
    `"${text.slice(0, 40)}" is not a device state: use one of ${deviceStates.join(', ')}`,
  )
}

/**
 * Combines device states as Asterisk does: the highest one counts, and a device that rings and is
 * in use at the same time is RINGINUSE. The order does not matter. Without states the result is
 * INVALID.
 */
export function combineDeviceStates(states: Iterable<DeviceState>): DeviceState {
  const distinctStates = new Set(states)
  const isInUse =
    distinctStates.has('INUSE') || distinctStates.has('ONHOLD') || distinctStates.has('BUSY')
  if (distinctStates.has('RINGING') && isInUse) return 'RINGINUSE'
  return statesByPrecedence.findLast((state) => distinctStates.has(state)) ?? 'INVALID'
}
