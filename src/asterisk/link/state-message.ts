/** The JSON bodies in which Asterisk publishes device states and mailboxes. */
import { isDeviceState, type DeviceState } from '../../model/device-state.ts'
import { parseEntityId, type EntityId } from '../../model/entity-id.ts'
import { invalidArgument } from '../../model/error.ts'
import { maxMessageCount } from '../../model/mailbox.ts'

/** The event packages of Asterisk's module res_pjsip_publish_asterisk. */
export type EventPackage = 'asterisk-devicestate' | 'asterisk-mwi'
export const eventPackages: readonly EventPackage[] = ['asterisk-devicestate', 'asterisk-mwi']

/** The JSON in the body of a publication, with Asterisk's names. */
export type StateMessage = RefreshMessage | ValueMessage

/** Requests all states of the event package. */
interface RefreshMessage {
  readonly type: 'refresh'
  readonly eid: EntityId
}

export type ValueMessage =
  | {
      readonly type: 'devicestate'
      readonly device: string
      readonly state: DeviceState
      /** 0: the state is an event that Asterisk itself does not cache. */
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
 * Reads a body that Asterisk sent. Throws an `invalid-argument` error that says what is wrong with
 * it.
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
    // As Asterisk reads a state that it does not know.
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

/** Asterisk accepts negative counts, which can only mean none. */
const parseMessageCount = (value: unknown): number =>
  Number.isInteger(value) ? Math.min(Math.max(value as number, 0), maxMessageCount) : 0

/**
 * Asterisk does not report what it receives under this entity ID. No network interface has an
 * address with this first byte.
 */
export const unreportedEntityId: EntityId = '03:00:00:00:00:00'

/** A device and its state, or a mailbox and its counts as `new/old`. */
export function keyAndValueOf(message: ValueMessage): { key: string; value: string } {
  return message.type === 'mailboxstate'
    ? { key: message.uniqueid, value: `${message.new}/${message.old}` }
    : { key: message.device, value: message.state }
}

/** Whether a state is only an event. Asterisk wrongly says so of analogue phones too. */
export const isTransient = (message: ValueMessage): boolean =>
  message.type === 'devicestate' && message.cachable === 0 && !/^DAHDI\/\d+$/i.test(message.device)
