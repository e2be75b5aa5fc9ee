/**
 * A marker is a barrier in Asterisk's queue of reports. Asterisk does not say where its old reports
 * end, so the node publishes a state without effect under Asterisk's own entity ID. Asterisk
 * reports it like any own state, behind all earlier ones.
 */
import { randomInt } from 'node:crypto'
import type { Clock } from '../../cluster/environment.ts'
import type { EntityId } from '../../model/entity-id.ts'
import { unreportedEntityId, type EventPackage, type StateMessage } from './state-message.ts'

/** No phone watches these names, and the usual filters let them pass. */
const markerNames = { devicePrefix: 'Custom:lampfield-mark-', mailbox: 'lampfield-mark@default' }

/**
 * A filter in pjsip.conf can drop the marker. The queue is taken to be empty when Asterisk has
 * responded for this time, with few reports and no new key. The time is longer than Asterisk's
 * longest retransmission interval (timer T2 of RFC 3261).
 */
const quietPeriod = { durationMs: 6000, maxReports: 300 }

/** A marker on its way through Asterisk. */
export class PendingMarker {
  #quietSince: number
  #reportCount = 0

  constructor(
    /** The marker returns only if this is the entity ID of Asterisk. */
    readonly entity: EntityId,
    readonly callbacks: readonly (() => void)[],
    readonly clock: Clock,
  ) {
    this.#quietSince = clock.now()
  }

  /** Whether Asterisk has been quiet for so long that the marker must have been dropped. */
  get isLost(): boolean {
    return this.clock.now() - this.#quietSince >= quietPeriod.durationMs
  }

  onReport(): void {
    this.#reportCount += 1
  }

  onNewKey(): void {
    this.#quietSince = this.clock.now()
  }

  onTick({ isResponsive }: { readonly isResponsive: boolean }): void {
    if (isResponsive && this.#reportCount <= quietPeriod.maxReports) return
    this.#quietSince = this.clock.now()
    this.#reportCount = 0
  }
}

export const newMarkerId = (): number => randomInt(1, 2 ** 31)

/** Asterisk does not cache the device, and the mailbox has no new messages. */
export function createMarkerMessage(event: EventPackage, id: number, eid: EntityId): StateMessage {
  if (event === 'asterisk-mwi') {
    return { type: 'mailboxstate', uniqueid: markerNames.mailbox, old: id, new: 0, eid }
  }
  const device = `${markerNames.devicePrefix}${id}`
  return { type: 'devicestate', device, state: 'NOT_INUSE', cachable: 0, eid }
}

/** A marker that Asterisk accepts and never reports. */
export const createSilentMarker = (event: EventPackage): StateMessage =>
  createMarkerMessage(event, 0, unreportedEntityId)

/** The ID of a marker, or undefined for any other message. */
export function markerIdOf(message: StateMessage): number | undefined {
  if (message.type === 'mailboxstate' && message.uniqueid === markerNames.mailbox) {
    return message.old
  }
  if (message.type === 'devicestate' && message.device.startsWith(markerNames.devicePrefix)) {
    return Number(message.device.slice(markerNames.devicePrefix.length))
  }
  return undefined
}
