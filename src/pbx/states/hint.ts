/** Parses hints, and derives an extension's state from the states of its devices. */
import { combineDeviceStates, type DeviceState } from './device-state.ts'

export interface Hint {
  readonly devices: readonly string[]
  /**
   * The hint's presence providers, such as `CustomPresence:alice`. They are parsed, but do not
   * affect the extension's state.
   */
  readonly presence: readonly string[]
}

/**
 * The state of an extension as phones see it: Asterisk's numeric code, which is a bit mask, and its
 * display name.
 */
export interface ExtensionState {
  readonly code: number
  readonly text: string
}

type HintState = Exclude<DeviceState, 'UNKNOWN' | 'INVALID'>

const extensionStates: Readonly<Record<HintState, ExtensionState>> = {
  NOT_INUSE: { code: 0, text: 'Idle' },
  INUSE: { code: 1, text: 'InUse' },
  BUSY: { code: 2, text: 'Busy' },
  UNAVAILABLE: { code: 4, text: 'Unavailable' },
  RINGING: { code: 8, text: 'Ringing' },
  RINGINUSE: { code: 9, text: 'InUse&Ringing' },
  ONHOLD: { code: 16, text: 'Hold' },
}

/** Parses the third field of a dialplan `hint` line, such as `PJSIP/a&PJSIP/b,CustomPresence:x`. */
export function parseHint(text: string): Hint {
  const comma = text.indexOf(',')
  const [devices, presence] = comma < 0 ? [text, ''] : [text.slice(0, comma), text.slice(comma + 1)]
  return { devices: splitHintList(devices), presence: splitHintList(presence) }
}

/** Combines the states of a hint's devices as Asterisk does, which never shows UNKNOWN or INVALID. */
export function hintStateOf(states: Iterable<DeviceState>): HintState {
  const combined = combineDeviceStates(states)
  if (combined === 'UNKNOWN') return 'NOT_INUSE'
  return combined === 'INVALID' ? 'UNAVAILABLE' : combined
}

/**
 * Returns the extension state for the states of a hint's devices. A device without a state is
 * treated as INVALID.
 */
export function extensionStateOf(states: Iterable<DeviceState | undefined>): ExtensionState {
  return extensionStates[hintStateOf([...states].filter((state) => state !== undefined))]
}

const splitHintList = (text: string): string[] =>
  text
    .split('&')
    .map((item) => item.trim())
    .filter((item) => item !== '')
