/** Sums up a person's devices and mailboxes: the state of her BLF key, and notes in words. */
import { isDeviceState, type DeviceState } from '../../pbx/states/device-state.ts'
import { hintStateOf } from '../../pbx/states/hint.ts'
import { isCustomDevice, isPhone } from '../../pbx/states/device-name.ts'
import { memberOfQueuePause, pauseDeviceOf, userDeviceOf } from '../../pbx/states/user-devices.ts'
import {
  featureOfLamp,
  userFeatures,
  userLampOf,
  type UserFeatureName,
} from '../../pbx/states/user-features.ts'
import { formatCount } from './format.ts'
import { withoutContext, type Person } from './data/phone-book.ts'
import type { KeyState, StateStore } from './data/state-store.ts'

export interface Note {
  readonly kind: UserFeatureName | 'call' | 'pause' | 'voicemail'
  readonly text: string
  /** The text for the dense view, if it is shorter. */
  readonly shortText?: string
}

export interface PersonStatus {
  readonly person: Person
  readonly lampState: KeyState
  readonly notes: readonly Note[]
  readonly isOnCall: boolean
}

export const featureLabels: Readonly<Record<UserFeatureName, Omit<Note, 'kind'>>> = {
  dnd: { text: 'Do not disturb', shortText: 'DND' },
  forwarding: { text: 'Forwarding', shortText: 'Fwd' },
}

export function statusesOf(people: readonly Person[], states: StateStore): PersonStatus[] {
  const newMessages = countNewMessages(states)
  return people.map((person) => {
    const combined = combineLamps(person, states)
    const notes = describeFeatures(person, states, combined)
    const isOnCall = person.hintDevices.some((device) => hasCall(device, states))

    // A lit DND lamp counts as a call in the combined state. It would hide a real call, and turn a
    // phone that only rings into "Ringing, in use".
    const hasDnd = notes.some(({ kind }) => kind === 'dnd')
    const isOnlyRinging = hasDnd && !isOnCall && combined.value === 'RINGINUSE'
    const lampState = isOnlyRinging ? { ...combined, value: 'RINGING' } : combined
    if (isOnCall && (hasDnd || combined.value === 'BUSY')) {
      notes.unshift({ kind: 'call', text: 'On a call' })
    }

    const count = newMessages.get(person.number) ?? 0
    if (count > 0) {
      const text = formatCount(count, 'new message')
      notes.push({ kind: 'voicemail', text, shortText: `${count} new` })
    }
    return { person, lampState, notes, isOnCall }
  })
}

/**
 * Combines the current states of a person's hint. If her server is dead, and no other server has
 * news of her, the result is her last known state.
 */
function combineLamps({ devices, hintDevices }: Person, states: StateStore): KeyState {
  const current = hintDevices.filter((device) => states.devices.has(device))
  const lost = hintDevices.filter((device) => !states.devices.has(device))
  const hasLostPhone = lost.some((device) => !isCustomDevice(device))
  const isLastKnown = hasLostPhone
    ? !current.some((device) => isConclusive(device, states))
    : !devices.some((device) => states.devices.has(device))

  const shown = isLastKnown ? hintDevices : current
  const value = hintStateOf(
    shown.map((device) => shownValueOf(device, states)).filter(isDeviceState),
  )
  const sources = isLastKnown ? lost : current
  const deciding =
    sources.find((device) => shownValueOf(device, states) === value) ??
    sources.find((device) => shownValueOf(device, states) === 'RINGING')
  const source = states.lampStateOf(deciding ?? sources[0] ?? devices[0]!)
  return {
    value,
    by: source?.by ?? null,
    lastKnownAt: isLastKnown ? source?.lastKnownAt : undefined,
  }
}

/** An unlit DND lamp does not make a person reachable, whichever state has turned it off. */
function shownValueOf(device: string, states: StateStore): unknown {
  const value = states.lampStateOf(device)?.value
  return value === 'NOT_INUSE' && featureOfLamp(device)?.name === 'dnd' ? 'UNAVAILABLE' : value
}

const callStates: readonly (DeviceState | undefined)[] = ['INUSE', 'BUSY', 'ONHOLD', 'RINGINUSE']

/** Whether a device is a phone, or a user's stand-in for her phones, with a call that has been answered. */
export const hasCall = (device: string, states: StateStore): boolean =>
  (isPhone(device) || device.startsWith(userDeviceOf(''))) &&
  callStates.includes(states.devices.get(device)?.value)

/** An unregistered phone or an unlit DND lamp says nothing about the person's other phones. */
function isConclusive(device: string, states: StateStore): boolean {
  const state = states.devices.get(device)?.value
  if (state === 'NOT_INUSE') return !isCustomDevice(device)
  return state !== 'UNAVAILABLE' && state !== 'UNKNOWN' && state !== 'INVALID'
}

export const isLit = (state: unknown): boolean => state === 'BUSY' || state === 'INUSE'

function describeFeatures(
  { number, ownDevices }: Person,
  states: StateStore,
  { lastKnownAt }: KeyState,
): Note[] {
  const litDevices = ownDevices.filter((device) => {
    const lamp = lastKnownAt === undefined ? states.devices.get(device) : states.lampStateOf(device)
    return isLit(lamp?.value)
  })
  const notes: Note[] = userFeatures
    .filter((feature) => litDevices.includes(userLampOf(feature, number)))
    .map(({ name }) => ({ kind: name, ...featureLabels[name] }))

  const isPaused = litDevices.some(
    (device) => device === pauseDeviceOf(number) || memberOfQueuePause(device) !== undefined,
  )
  if (isPaused) notes.push({ kind: 'pause', text: 'Paused' })
  return notes
}

/**
 * Returns the new messages by extension. FreePBX reports each mailbox again under the alias
 * `NUMBER@device`, which is used only if the mailbox itself is missing. If several contexts have the
 * number, `default` wins.
 */
function countNewMessages(states: StateStore): Map<string, number> {
  const inAliases = new Map<string, number>()
  const inMailboxes = new Map<string, number>()
  const inDefault = new Map<string, number>()
  for (const [mailbox, { value }] of states.stateOf('mwi')) {
    const counts = mailbox.endsWith('@device') ? inAliases : inMailboxes
    const number = withoutContext(mailbox)
    counts.set(number, Math.max(counts.get(number) ?? 0, value.newMessages))
    if (mailbox.endsWith('@default')) inDefault.set(number, value.newMessages)
  }
  return new Map([...inAliases, ...inMailboxes, ...inDefault])
}
