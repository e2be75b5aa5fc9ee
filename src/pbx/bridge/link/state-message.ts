/** Types and a parser for the JSON bodies in which Asterisk publishes device and mailbox states. */
import { isDeviceState, type DeviceState } from '../../states/device-state.ts'
import { parseEntityId, type EntityId } from '../../../engine/model/entity-id.ts'
import { invalidArgument } from '../../../engine/model/error.ts'
import { maxMessageCount } from '../../states/mailbox.ts'

/** The SIP event packages of Asterisk's res_pjsip_publish_asterisk module. */
export type EventPackage = 'asterisk-devicestate' | 'asterisk-mwi'
export const eventPackages: readonly EventPackage[] = ['asterisk-devicestate', 'asterisk-mwi']

/** The JSON body of a PUBLISH request. The field names are defined by Asterisk. */
export type StateMessage = RefreshMessage | ValueMessage

/**
 * A message that asks the receiver to publish all of its device states, or all mailboxes, again.
 */
interface RefreshMessage {
  readonly type: 'refresh'
  readonly eid: EntityId
}

export type ValueMessage =
  | {
      readonly type: 'devicestate'
      readonly device: string
      readonly state: DeviceState
      /** 1 if Asterisk caches the state, or 0 if it treats the state as a one-off event. */
      readonly cachable: 0 | 1
      readonly eid: EntityId
    }
  | {
      readonly type: 'mailboxstate'
      readonly uniqueid: string
      readonly old: number
      readonly new: number
      readonly eid: EntityId
    }

/**
 * Parses the body of a PUBLISH request from Asterisk. Throws an `invalid-argument` error that
 * describes the defect if the body is malformed.
 */
export function parseStateMessage(text: string): StateMessage {
  const fields = parseObject(text)
  const eid = parseEntityId(requireString(fields, 'eid'))
  const type = requireString(fields, 'type')

  if (type === 'refresh') return { type, eid }
  if (type === 'mailboxstate') {
    return {
      type,
      uniqueid: requireString(fields, 'uniqueid'),
      old: parseMessageCount(fields['old']),
      new: parseMessageCount(fields['new']),
      eid,
    }
  }
  if (type !== 'devicestate') {
    throw invalidArgument(`Asterisk published the unknown type "${type.slice(0, 40)}"`)
  }

  const state = requireString(fields, 'state')
  return {
    type,
    device: requireString(fields, 'device'),
    // Treat an unrecognised state as UNKNOWN, as Asterisk itself does.
    state: isDeviceState(state) ? state : 'UNKNOWN',
    cachable: fields['cachable'] === 1 ? 1 : 0,
    eid,
  }
}

function parseObject(text: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(text)
    if (typeof value === 'object' && value !== null) return value as Record<string, unknown>
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error
  }
  throw invalidArgument(`Asterisk published "${text.slice(0, 40)}", which is not a JSON object`)
}

function requireString(fields: Readonly<Record<string, unknown>>, name: string): string {
  const value = fields[name]
  if (typeof value === 'string' && value !== '') return value
  throw invalidArgument(`Asterisk published a message without "${name}"`)
}

/** Clamps a voicemail count to the valid range. Asterisk allows negative counts, which become 0. */
const parseMessageCount = (value: unknown): number =>
  Number.isInteger(value) ? Math.min(Math.max(value as number, 0), maxMessageCount) : 0

/**
 * An entity ID for states that Asterisk should accept without reporting them back. Asterisk reports
 * only states that carry its own ID, which is normally a MAC address. The value below is a
 * multicast address, which no network interface has.
 */
export const unreportedEntityId: EntityId = '03:00:00:00:00:00'

/** Returns a message's device and state, or its mailbox and counts in the form `new/old`. */
export function keyAndValueOf(message: ValueMessage): { key: string; value: string } {
  return message.type === 'mailboxstate'
    ? { key: message.uniqueid, value: `${message.new}/${message.old}` }
    : { key: message.device, value: message.state }
}

/**
 * Returns whether a device state is a one-off event that should not be replicated, which Asterisk
 * signals by flagging it as not cachable. The flag is ignored for analogue (DAHDI) phones, because
 * Asterisk sets it wrongly for them.
 */
export const isTransient = (message: ValueMessage): boolean =>
  message.type === 'devicestate' && message.cachable === 0 && !/^DAHDI\/\d+$/i.test(message.device)
