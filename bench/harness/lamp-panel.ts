/** Observes the lamps of a real Asterisk server through its manager interface (AMI). */
import type { AmiMessage } from '../../test/support/pbx/manager.ts'
import type { PbxServer } from '../../test/support/pbx/server.ts'
import { now } from './time.ts'

/** Maps a device or mailbox name to whether its lamp is lit. */
export type Lamps = ReadonlyMap<string, boolean>

/**
 * Tracks the busy (BLF) and message waiting (MWI) lamps of one Asterisk. Like a phone, the panel
 * listens for events instead of polling, so waiting uses no CPU time.
 */
export class LampPanel {
  readonly #lamps = new Map<string, boolean>()
  #onChange = (): void => {}

  /**
   * Subscribes to a server's events and loads its current device states. Must be called again after
   * each restart of Asterisk.
   */
  async connect({ manager }: PbxServer): Promise<void> {
    this.#lamps.clear()
    manager.onEvent = (event) => {
      this.#record(event)
      this.#onChange()
    }
    await manager.action('DeviceStateList')
  }

  /**
   * Resolves with the time at which all lamps match `expected`, or with Infinity if they don't
   * within `limitMs`.
   */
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

  /** Returns the names of the lamps that don't match `expected`. */
  wrongLamps(expected: Lamps): string[] {
    return [...expected].filter(([name, isOn]) => this.#isOn(name) !== isOn).map(([name]) => name)
  }

  /**
   * Returns whether a lamp is lit. Asterisk cannot list its cached mailbox states, so until the
   * first event for a mailbox arrives, we use the `MWI:` device that mirrors it. After that the
   * device is ignored, because other servers can publish it too.
   */
  #isOn(name: string): boolean | undefined {
    return this.#lamps.get(name) ?? this.#lamps.get(`MWI:${name}`)
  }

  #record({ Event, Device = '', State, Mailbox = '', New }: AmiMessage): void {
    if (Event === 'MessageWaiting') this.#lamps.set(Mailbox, Number(New) > 0)
    if (Event === 'DeviceStateChange') this.#lamps.set(Device, State === 'INUSE')
  }
}
