/**
 * Makes FreePBX route calls by a shared day/night switch. The cluster shares the lamp of the
 * switch, and the AstDB key follows it. The key is only written, and never read.
 */
import type { Log } from '../../cluster/environment.ts'
import type { DeviceState } from '../../model/device-state.ts'
import type { AsteriskSettings } from '../settings.ts'
import type { DialplanClient } from './dialplan-client.ts'
import { nightSwitch, parseNumberAfterPrefix } from './keys.ts'
import type { MismatchTracker } from './mismatches.ts'
import type { RequestAttempt, RequestQueue } from './request-queue.ts'

export interface NightModeOptions {
  readonly settings: AsteriskSettings
  readonly dialplan: DialplanClient
  readonly queue: RequestQueue
  readonly mismatches: MismatchTracker
  readonly log: Log
}

export class NightMode {
  /** `DAY` or `NIGHT`, by the number of the switch. */
  readonly #desiredModes = new Map<string, string>()
  #hasWarned = false

  constructor(private readonly options: NightModeOptions) {}

  /** Takes the cluster state of a shared switch. Ignores all but day/night switches. */
  followLamp(device: string, state: DeviceState): void {
    const number = parseNumberAfterPrefix(nightSwitch.lampPrefix, device)
    if (number === undefined) return

    const mode = nightSwitch.modes.get(state)
    if (mode === undefined) {
      this.#desiredModes.delete(number)
      this.options.mismatches.clear(switchKeyOf(number))
    } else {
      this.#desiredModes.set(number, mode)
      this.#enqueueWrite(number)
    }
  }

  /** Repairs keys that were changed without their lamp. */
  rewriteAll(): void {
    for (const number of this.#desiredModes.keys()) this.#enqueueWrite(number)
  }

  /** A switch does not wait for the keys of users, which each time out without their dialplan. */
  #enqueueWrite(number: string): void {
    this.options.queue.add({
      key: switchKeyOf(number),
      isUrgent: true,
      send: (done) => this.#write(number, done),
    })
  }

  #write(number: string, done: () => void): RequestAttempt | undefined {
    const { dialplan, mismatches } = this.options
    const mode = this.#desiredModes.get(number)
    if (mode === undefined) return undefined

    const cancel = dialplan.call({
      extension: number,
      args: [mode],
      onResponse: (isAccepted) => {
        if (isAccepted) mismatches.clear(switchKeyOf(number))
        else this.#onRefused(number)
        done()
      },
    })
    return { cancel }
  }

  /** A plain Asterisk has no dialplan for day/night switches, and needs none. */
  #onRefused(number: string): void {
    const { settings, mismatches, log } = this.options
    const symptom = 'on this server do not follow the shared day/night switch'
    const setupCommand = '"lampfield asterisk setup"'
    // Only the setup for FreePBX makes these lamps local.
    const isFreepbx = settings.devicesLocal?.test(nightSwitch.lampPrefix + number) === true

    if (isFreepbx) {
      const key = switchKeyOf(number)
      const problem = { message: `Calls ${symptom}, ${key}.`, remedy: `Run ${setupCommand}.` }
      mismatches.record(key, problem, () => this.#enqueueWrite(number))
    } else if (!this.#hasWarned) {
      this.#hasWarned = true
      log.warn(`asterisk: calls ${symptom}. If it has FreePBX, run ${setupCommand}`)
    }
  }
}

const switchKeyOf = (number: string): string => nightSwitch.keyPrefix + number
