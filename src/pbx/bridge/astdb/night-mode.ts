/**
 * Makes FreePBX route calls according to a day/night switch. The cluster replicates only the
 * switch's lamp, but FreePBX routes calls by an AstDB key. This module therefore writes the mode
 * that the lamp shows to that key. The node never reads the key back.
 */
import type { Log } from '../../../engine/basics/log.ts'
import type { DeviceState } from '../../states/device-state.ts'
import type { AsteriskSettings } from '../settings.ts'
import type { DialplanClient } from './dialplan-client.ts'
import { dayNightSwitchFormat, parseNumberAfterPrefix } from './keys.ts'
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
  /** The mode that each switch should have, `DAY` or `NIGHT`, by switch number. */
  readonly #desiredModes = new Map<string, string>()
  #hasWarnedOfMissingDialplan = false

  constructor(private readonly options: NightModeOptions) {}

  /**
   * Updates the AstDB key of a day/night switch to match the cluster state of its lamp. Devices
   * that are not day/night switches are ignored.
   */
  syncKeyWithLamp(device: string, state: DeviceState): void {
    const number = parseNumberAfterPrefix(dayNightSwitchFormat.lampPrefix, device)
    if (number === undefined) return

    const mode = dayNightSwitchFormat.modes.get(state)
    if (mode === undefined) {
      this.#desiredModes.delete(number)
      this.options.mismatches.clear(switchKeyOf(number))
    } else {
      this.#desiredModes.set(number, mode)
      this.#enqueueWrite(number)
    }
  }

  /**
   * Writes the mode of every day/night switch to AstDB again. This repairs a key that was changed
   * without updating its lamp, which Asterisk would not report.
   */
  rewriteAll(): void {
    for (const number of this.#desiredModes.keys()) this.#enqueueWrite(number)
  }

  /**
   * Queues a write of a day/night switch's mode to AstDB. The write goes ahead of the requests for
   * user features, because each of those can block the queue until it times out if its dialplan
   * extension is missing.
   */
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

  /**
   * Handles Asterisk's refusal to write a day/night switch, which normally means that Lampfield's
   * dialplan is not installed. On FreePBX, the write is retried and eventually raises an alarm. A
   * plain Asterisk does not need that dialplan, so the node only logs one warning.
   */
  #onRefused(number: string): void {
    const { settings, mismatches, log } = this.options
    const symptom = 'on this server do not follow the shared day/night switch'
    const setupCommand = '"lampfield asterisk setup"'
    // Detect FreePBX from the `devices_local` setting. The setup command adds the day/night lamps
    // to that setting only on a FreePBX server.
    const isFreepbx = settings.devicesLocal?.test(dayNightSwitchFormat.lampPrefix + number) === true

    if (isFreepbx) {
      const key = switchKeyOf(number)
      const problem = { message: `Calls ${symptom}, ${key}.`, remedy: `Run ${setupCommand}.` }
      mismatches.record(key, problem, () => this.#enqueueWrite(number))
    } else if (!this.#hasWarnedOfMissingDialplan) {
      this.#hasWarnedOfMissingDialplan = true
      log.warn(`asterisk: calls ${symptom}. If it has FreePBX, run ${setupCommand}`)
    }
  }
}

const switchKeyOf = (number: string): string => dayNightSwitchFormat.keyPrefix + number
