/** Looks up the names of devices, mailboxes and hints in the shared values `cidname/NUMBER`. */
import type { StateStore } from './state-store.ts'

export const technologyPrefixPattern = /^([^/:@]+)[/:](?=.)/

/** Returns a device without its technology prefix: `PJSIP/100` becomes `100`. */
export const numberOf = (device: string): string => device.replace(technologyPrefixPattern, '')

/** Returns the name for a device such as `PJSIP/100`, or an empty string. */
export const lookUpDevice = (states: StateStore, device: string): string =>
  lookUpNumber(states, numberOf(device))

/** Returns the name for a hint or a mailbox such as `100@default`, or an empty string. */
export const lookUpExtension = (states: StateStore, extension: string): string =>
  lookUpNumber(states, extension.replace(/@.*/, ''))

const lookUpNumber = (states: StateStore, number: string): string =>
  states.stateOf('shared_db').get(`cidname/${number}`)?.value.trim() ?? ''
