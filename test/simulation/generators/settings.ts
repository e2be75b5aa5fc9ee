/**
 * Draws different settings for each server of a history, when the simulator runs with `--mixed`.
 */
import type { NodeOptions } from 'lampfield'
import { seededRandom } from '../../../src/testing/virtual-clock.ts'
import type { DeadlineKind } from '../oracle/deadlines.ts'

export interface HistoryOptions {
  readonly isVerbose?: boolean
  /** Whether each server draws its own settings. By default, all servers use the same ones. */
  readonly isMixed?: boolean
  /** The initial number of servers, in a history on a single LAN. */
  readonly size?: number
  /** Called at the end of a LAN history for each fault, with the deadline that it has reached. */
  readonly onFault?: (deadline: DeadlineKind | undefined, origin: 'random' | 'scripted') => void
}

/**
 * The values to draw each setting from. A generator lists only those that its oracle can handle.
 */
export interface Choices {
  readonly entriesMax: readonly number[]
  readonly heartbeatMs: readonly number[]
  readonly channels: readonly NonNullable<NodeOptions['channels']>[]
  /** The probability that a node has no data directory. */
  readonly disklessShare: number
}

/** Draws the options for one server, which override the options that all servers share. */
export type DrawSettings = (choices: Choices) => NodeOptions

/**
 * Returns the function that draws a server's settings. It uses a separate random stream, so that
 * adding a setting does not change the other random choices of a history.
 */
export function settingsOf(seed: number, { isMixed = false }: HistoryOptions): DrawSettings {
  if (!isMixed) return () => ({})

  const random = seededRandom(~seed)
  const pick = <Item>(items: readonly Item[]): Item => items[Math.floor(random() * items.length)]!
  return ({ entriesMax, heartbeatMs, channels, disklessShare }) => ({
    entriesMax: pick(entriesMax),
    heartbeatMs: pick(heartbeatMs),
    channels: pick(channels),
    ...(random() < disklessShare ? { storage: undefined } : {}),
  })
}

/**
 * Returns whether a virtual server has a disk, which it does unless its options override `storage`.
 */
export const hasDisk = (options: NodeOptions): boolean => !('storage' in options)

/** Formats a server's settings for the `--verbose` log. */
export function describeSettings(options: NodeOptions): string {
  const { entriesMax, heartbeatMs, channels } = options
  return JSON.stringify({ entriesMax, heartbeatMs, channels, hasDisk: hasDisk(options) })
}
