/**
 * Records which device states the node has set in Asterisk and has yet to clear. Asterisk never
 * expires these states and cannot list them, so the node must remember them, even across a crash.
 * Switches are not recorded.
 */
import type { EntityId } from '../../../engine/model/entity-id.ts'
import type { Journal } from './journal.ts'

/**
 * Identifies one state in Asterisk's cache, which stores a separate state per device and server.
 */
export interface DeviceSlot {
  readonly entity: EntityId
  readonly device: string
}

export const slotKey = ({ entity, device }: DeviceSlot): string => `${entity} ${device}`

export class SentStates {
  constructor(private readonly journal: Journal) {}

  get size(): number {
    return this.journal.size
  }

  list(): DeviceSlot[] {
    return this.journal.entries().map(([key]) => {
      const space = key.indexOf(' ')
      return { entity: key.slice(0, space), device: key.slice(space + 1) }
    })
  }

  has(slot: DeviceSlot): boolean {
    return this.journal.has(slotKey(slot))
  }

  add(slot: DeviceSlot): void {
    this.journal.set(slotKey(slot))
  }

  delete(slot: DeviceSlot): void {
    this.journal.delete(slotKey(slot))
  }
}
