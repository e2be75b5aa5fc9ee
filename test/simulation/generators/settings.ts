/** The settings in which the servers of a history differ, with the option `--mixed`. */
import type { NodeOptions } from 'lampfield'
import { seededRandom } from '../../../src/testing/virtual-clock.ts'
import type { Release } from '../../support/releases.ts'

export interface HistoryOptions {
  readonly isVerbose?: boolean
  /** Whether each server draws its own settings. Otherwise all have the same ones. */
  readonly isMixed?: boolean
}

/** The values that the oracle of a generator can judge. */
export interface Choices {
  readonly entriesMax: readonly number[]
  readonly heartbeatMs: readonly number[]
  readonly channels: readonly NonNullable<NodeOptions['channels']>[]
  /** The probability that a node has no data directory. */
  readonly disklessShare: number
}

/** Returns the options of one more server, which override those that all servers share. */
export type DrawSettings = (choices: Choices) => NodeOptions

/** The draws have their own random stream, so a new setting does not shift the other draws. */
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
 * Adds the releases that only mixed histories run. A longer list would change the other histories,
 * whose seeds the mutants and the regression tests depend on.
 */
export function withLaterReleases(
  releases: readonly Release[],
  { isMixed = false }: HistoryOptions,
): readonly Release[] {
  return isMixed ? [...releases, '0.8'] : releases
}

/** A virtual server has a disk unless its options remove the storage. */
export const hasDisk = (options: NodeOptions): boolean => !('storage' in options)

/** For `--verbose`. */
export function describeSettings(options: NodeOptions): string {
  const { entriesMax, heartbeatMs, channels } = options
  return JSON.stringify({ entriesMax, heartbeatMs, channels, hasDisk: hasDisk(options) })
}
