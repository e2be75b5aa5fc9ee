/** What a node tells about itself, as an entry of its own feed. */
import type { ChannelRole } from '../../model/channel.ts'
import type { EntityId } from '../../model/entity-id.ts'
import { nameErrorMessage } from '../../model/name.ts'

export type MemberMetadata = Readonly<Record<string, string>>

/** Earlier releases lack the optional fields. */
export interface Description {
  readonly entity: EntityId
  readonly name: string
  /**
   * Milliseconds since 1970, and more than at the last start. Of two runs of one entity, the one
   * with the higher number started last.
   */
  readonly incarnation: number
  readonly channels: readonly DescribedChannel[]
  readonly addresses: readonly string[]
  /** The node stores nothing, so after a restart it will be another entity. */
  readonly isTemporary?: boolean
  /** The reducer uses its entries only while no other node of its entity is active. */
  readonly isStandby?: boolean
  readonly partner?: Partner
  /** What the application around the node tells about itself. */
  readonly facts?: MemberMetadata
  /** The last runs of decommissioned servers. Every node drops them from its list. */
  readonly forgets?: readonly string[]
  /** The heartbeat interval of the node, which should be equal on all nodes. */
  readonly heartbeatMs?: number
  /** The name of its site, in a cluster with far members. */
  readonly site?: string
  /** The timeout of its slowest WAN link, in a cluster with far members. */
  readonly lineMs?: number
}

export interface DescribedChannel extends ChannelRole {
  /** Must be equal on all nodes. */
  readonly rule: string
}

/** The other server of a standby pair. */
export interface Partner {
  readonly name: string
  /** The last run of it that the node has seen. */
  readonly peer: string
  readonly hasLeft?: boolean
}

type Validator = (value: any) => boolean

const isString: Validator = (value) => typeof value === 'string'
const isBoolean: Validator = (value) => typeof value === 'boolean'
const isObject: Validator = (value) => typeof value === 'object' && value !== null
const optional =
  (validator: Validator): Validator =>
  (value) =>
    value === undefined || validator(value)
const listOf =
  (validator: Validator): Validator =>
  (value) =>
    Array.isArray(value) && value.every(validator)

const isChannel: Validator = (value) =>
  isObject(value) &&
  nameErrorMessage(value.channel) === undefined &&
  [value.publish, value.subscribe].every(isBoolean) &&
  isString(value.rule)

/** A field without a check does not compile. */
const fieldValidators: Readonly<Record<keyof Description, Validator>> = {
  entity: (value) => isString(value) && /^[0-9a-f:]{17}$/.test(value),
  name: (value) => nameErrorMessage(value) === undefined,
  incarnation: Number.isSafeInteger,
  channels: listOf(isChannel),
  addresses: listOf(isString),
  isTemporary: optional(isBoolean),
  isStandby: optional(isBoolean),
  partner: optional((value) => isObject(value) && [value.name, value.peer].every(isString)),
  facts: optional((value) => isObject(value) && Object.values(value).every(isString)),
  forgets: optional(listOf(isString)),
  heartbeatMs: optional(Number.isFinite),
  site: optional(isString),
  lineMs: optional(Number.isFinite),
}

/** Checks a description, which can be anything. Returns undefined if it is malformed. */
export function readDescription(value: unknown): Description | undefined {
  if (!isObject(value)) return undefined

  const fields = value as Readonly<Record<string, unknown>>
  const isValid = Object.entries(fieldValidators).every(([name, validator]) =>
    validator(fields[name]),
  )
  return isValid ? (value as Description) : undefined
}

/**
 * Makes facts of what JavaScript can pass. Numbers and booleans become strings, and the rest goes.
 */
export function toMemberMetadata(input: unknown): MemberMetadata {
  const fields = isObject(input) ? Object.entries(input as object) : []
  const printable = fields.filter(([, value]) =>
    ['string', 'number', 'boolean'].includes(typeof value),
  )
  return Object.fromEntries(printable.map(([name, value]) => [name, String(value)]))
}
