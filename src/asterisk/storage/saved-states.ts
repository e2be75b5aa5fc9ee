/**
 * Saves the device states of the local Asterisk across a planned restart of the node, because
 * Asterisk can take some seconds to report them again.
 */
import type { Clock, Log } from '../../cluster/environment.ts'
import type { DeviceState } from '../../model/device-state.ts'
import { isSystemError, type Files } from './files.ts'

/** After this time the other servers have dropped the states of a node that announced a restart. */
const savedMaxMs = 60_000

export type DeviceStates = readonly (readonly [device: string, state: DeviceState])[]

export class SavedStates {
  constructor(
    /** Without a path, nothing is saved. */
    readonly path: string | undefined,
    readonly files: Files,
    readonly clock: Clock,
    readonly log: Log,
  ) {}

  async save(devices: DeviceStates): Promise<void> {
    if (this.path === undefined) return

    try {
      await this.files.replace(this.path, JSON.stringify({ time: this.clock.wallMs(), devices }))
    } catch (error) {
      this.#logFailure('save', error)
    }
  }

  /** Returns the states unless they are stale, and removes the file. */
  async consume(): Promise<DeviceStates> {
    if (this.path === undefined) return []

    try {
      const text = await this.files.read(this.path)
      if (text === undefined) return []
      await this.files.remove(this.path)

      const { time, devices } = JSON.parse(text) as { time: number; devices: DeviceStates }
      const isStale = this.clock.wallMs() - time > savedMaxMs
      return isStale ? [] : [...new Map(devices)]
    } catch (error) {
      this.#logFailure('restore', error)
      return []
    }
  }

  /** The states are only an optimization, so no failure prevents a start or a stop. */
  #logFailure(action: 'save' | 'restore', error: unknown): void {
    const { message, stack } = error as Error
    const line = `asterisk: cannot ${action} the device states of a planned restart: ${message}`
    if (isSystemError(error) || error instanceof SyntaxError) this.log.warn(line)
    else this.log.error(line, { stack })
  }
}
