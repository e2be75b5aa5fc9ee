/**
 * Saves the local Asterisk's device states across a planned restart of the node, because Asterisk
 * can take several seconds to report them again.
 */
import type { Clock } from '../../../engine/basics/clock.ts'
import type { Log } from '../../../engine/basics/log.ts'
import type { DeviceState } from '../../states/device-state.ts'
import type { Files } from './files.ts'
import { RestartFile } from './restart-file.ts'

/**
 * Maximum age at which saved device states are still restored. The other servers wait at most this
 * long for a restarting node, and then drop that node's states.
 */
const maxAgeMs = 60_000

export type DeviceStates = readonly (readonly [device: string, state: DeviceState])[]

export class SavedStates {
  readonly #file: RestartFile<{ readonly time: number; readonly devices: DeviceStates }>

  constructor(
    path: string | undefined,
    files: Files,
    private readonly clock: Clock,
    log: Log,
  ) {
    const describeFailure = (action: string): string =>
      `asterisk: cannot ${action} the device states of a planned restart`
    this.#file = new RestartFile({ path, files, log, describeFailure })
  }

  save(devices: DeviceStates): Promise<void> {
    return this.#file.save({ time: this.clock.wallMs(), devices })
  }

  /** Returns the saved states, or an empty list if they are too old, and deletes the file. */
  async consume(): Promise<DeviceStates> {
    const freshStates = await this.#file.consume(({ time, devices }) =>
      this.clock.wallMs() - time > maxAgeMs ? [] : [...new Map(devices)],
    )
    return freshStates ?? []
  }
}
