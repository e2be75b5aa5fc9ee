/**
 * Asterisk queues the states that it reports to the node, and does not signal when the queue is
 * empty. To find out, the node sends a dummy state, called a marker, under Asterisk's own entity
 * ID. Asterisk reports the marker back like any local state, after all the reports that were
 * already queued. This file builds and recognises markers, and decides when one is lost.
 */
import { randomInt } from 'node:crypto'
import type { Clock } from '../../../engine/basics/clock.ts'
import type { EntityId } from '../../../engine/model/entity-id.ts'
import { unreportedEntityId, type EventPackage, type StateMessage } from './state-message.ts'

/**
 * Names of the device marker and the mailbox marker. No phone subscribes to these names, and
 * typical filters in pjsip.conf let them through.
 */
const markerNames = { devicePrefix: 'Custom:lampfield-mark-', mailbox: 'lampfield-mark@default' }

/**
 * When to stop waiting for a marker, which a filter in pjsip.conf may have dropped. The node gives
 * up once Asterisk has been responsive but quiet for `durationMs`, which exceeds Asterisk's longest
 * retransmission interval (timer T2 of RFC 3261).
 *
 * Asterisk counts as quiet if it sends at most `maxReports` reports in that time. While the node is
 * catching up after connecting, a report for a new device or mailbox also restarts the wait.
 */
const quietPeriod = { durationMs: 6000, maxReports: 300 }

/** A marker that was sent to Asterisk and has not been reported back yet. */
export class PendingMarker {
  #quietSince: number
  #reportCount = 0

  constructor(
    /**
     * The entity ID under which the marker was sent. Asterisk reports back only states that carry
     * Asterisk's own ID, so a marker with any other ID never returns.
     */
    readonly entity: EntityId,
    readonly callbacks: readonly (() => void)[],
    readonly clock: Clock,
  ) {
    this.#quietSince = clock.now()
  }

  /**
   * Whether to stop waiting for this marker. Once Asterisk has been quiet for the whole
   * `quietPeriod`, its queue of reports is assumed to be empty, so the marker must have been
   * dropped.
   */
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
 * Builds a marker that lights no lamp. A device marker has `id` in its device name, and is flagged
 * as not cachable. A mailbox marker has no new messages, and carries `id` as its count of old
 * messages.
 */
export function createMarkerMessage(event: EventPackage, id: number, eid: EntityId): StateMessage {
  if (event === 'asterisk-mwi') {
    return { type: 'mailboxstate', uniqueid: markerNames.mailbox, old: id, new: 0, eid }
  }
  const device = `${markerNames.devicePrefix}${id}`
  return { type: 'devicestate', device, state: 'NOT_INUSE', cachable: 0, eid }
}

/**
 * Builds a marker that Asterisk accepts but never reports back, because its entity ID is not
 * Asterisk's own.
 */
export const createSilentMarker = (event: EventPackage): StateMessage =>
  createMarkerMessage(event, 0, unreportedEntityId)

/** Returns the ID of a marker, or undefined for any other message. */
export function markerIdOf(message: StateMessage): number | undefined {
  if (message.type === 'mailboxstate' && message.uniqueid === markerNames.mailbox) {
    return message.old
  }
  if (message.type === 'devicestate' && message.device.startsWith(markerNames.devicePrefix)) {
    return Number(message.device.slice(markerNames.devicePrefix.length))
  }
  return undefined
}
