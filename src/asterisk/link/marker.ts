/**
 * A marker is a barrier in Asterisk's queue of outgoing reports. Asterisk does not signal where its
 * old reports end, so the node publishes a harmless dummy state under Asterisk's entity ID.
 * Asterisk reports it back like any local state, after all the reports that were already queued.
 */
import { randomInt } from 'node:crypto'
import type { Clock } from '../../cluster/environment.ts'
import type { EntityId } from '../../model/entity-id.ts'
import { unreportedEntityId, type EventPackage, type StateMessage } from './state-message.ts'

/**
 * Names of the dummy device and mailbox used for markers. No phone subscribes to them, and typical
 * filters in pjsip.conf let them through.
 */
const markerNames = { devicePrefix: 'Custom:lampfield-mark-', mailbox: 'lampfield-mark@default' }

/**
 * When to give up on a marker, which a filter in pjsip.conf may have dropped. Asterisk's queue is
 * assumed to be empty once Asterisk has been responsive for `durationMs`, with at most `maxReports`
 * reports and none for a new key. The duration exceeds Asterisk's longest retransmission interval
 * (timer T2 of RFC 3261).
 */
const quietPeriod = { durationMs: 6000, maxReports: 300 }

/** A marker (barrier message) that was sent to Asterisk and has not been reported back yet. */
export class PendingMarker {
  #quietSince: number
  #reportCount = 0

  constructor(
    /** The entity ID in the marker. Asterisk reports the marker back only if this is its ID. */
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

/**
 * Builds a marker message that lights no lamp: the device state is flagged as not cachable, and the
 * mailbox has no new messages and carries the marker ID as its count of old ones.
 */
export function createMarkerMessage(event: EventPackage, id: number, eid: EntityId): StateMessage {
  if (event === 'asterisk-mwi') {
    return { type: 'mailboxstate', uniqueid: markerNames.mailbox, old: id, new: 0, eid }
  }
  const device = `${markerNames.devicePrefix}${id}`
  return { type: 'devicestate', device, state: 'NOT_INUSE', cachable: 0, eid }
}

/** Builds a marker that Asterisk accepts but never reports back. */
export const createSilentMarker = (event: EventPackage): StateMessage =>
  createMarkerMessage(event, 0, unreportedEntityId)

/** Returns the ID of a marker message, or undefined if the message is not a marker. */
export function markerIdOf(message: StateMessage): number | undefined {
  if (message.type === 'mailboxstate' && message.uniqueid === markerNames.mailbox) {
    return message.old
  }
  if (message.type === 'devicestate' && message.device.startsWith(markerNames.devicePrefix)) {
    return Number(message.device.slice(markerNames.devicePrefix.length))
  }
  return undefined
}
