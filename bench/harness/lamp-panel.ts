import type { ManagerMessage } from '../../test/support/pbx/manager.ts'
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
        if ([...expected].every(([name, isOn]) => this.#lamps.get(name) === isOn)) finish(now())
      }
      this.#onChange()
    })
  }

  #record({ Event, ActionID, Device = '', State, Mailbox = '', New }: ManagerMessage): void {
    if (Event === 'MessageWaiting') this.#lamps.set(Mailbox, Number(New) > 0)
    if (Event !== 'DeviceStateChange') return

    this.#lamps.set(Device, State === 'INUSE')

    // Asterisk cannot list its cached mailboxes, so their MWI devices give the initial state. Later
    // events of these devices are ignored, because other servers can publish them too.
    const mailbox = /^MWI:(.+)/.exec(Device)?.[1]
    const isListed = ActionID !== undefined
    if (mailbox !== undefined && isListed && !this.#lamps.has(mailbox)) {
      this.#lamps.set(mailbox, State === 'INUSE')
    }
  }
}
