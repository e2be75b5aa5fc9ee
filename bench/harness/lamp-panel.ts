import type { AmiMessage } from '../../test/support/pbx/manager.ts'
import type { PbxServer } from '../../test/support/pbx/server.ts'
import { now } from './time.ts'

/** Whether each lamp is on, by the name of its device or mailbox. */
export type Lamps = ReadonlyMap<string, boolean>

/**
 * The BLF and MWI lamps of one Asterisk. Like a phone, the panel follows events and does not poll,
 * so waiting costs no CPU time.
 */
export class LampPanel {
  readonly #lamps = new Map<string, boolean>()
  #onChange = (): void => {}

  /** Call it again after each start of Asterisk. */
  async connect({ manager }: PbxServer): Promise<void> {
    this.#lamps.clear()
    manager.onEvent = (event) => {
      this.#record(event)
      this.#onChange()
    }
    await manager.action('DeviceStateList')
  }

  /** Resolves with the time at which all these lamps are right, or with Infinity at the limit. */
  untilShown(expected: Lamps, limitMs: number): Promise<number> {
    return new Promise((resolve) => {
      const finish = (at: number): void => {
        clearTimeout(timer)
        this.#onChange = () => {}
        resolve(at)
      }
      const timer = setTimeout(finish, limitMs, Infinity)

      this.#onChange = () => {
        if (this.wrongLamps(expected).length === 0) finish(now())
      }
      this.#onChange()
    })
  }

  /** The names of the lamps that differ from what is expected. */
  wrongLamps(expected: Lamps): string[] {
    return [...expected].filter(([name, isOn]) => this.#isOn(name) !== isOn).map(([name]) => name)
  }

  /**
   * Asterisk cannot list its cached mailboxes, so the MWI device stands in until the first event of
   * a mailbox. After that the device is ignored, because other servers can publish it too.
   */
  #isOn(name: string): boolean | undefined {
    return this.#lamps.get(name) ?? this.#lamps.get(`MWI:${name}`)
  }

  #record({ Event, Device = '', State, Mailbox = '', New }: AmiMessage): void {
    if (Event === 'MessageWaiting') this.#lamps.set(Mailbox, Number(New) > 0)
    if (Event === 'DeviceStateChange') this.#lamps.set(Device, State === 'INUSE')
  }
}
