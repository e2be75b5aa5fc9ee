/** Measures what an operation costs at two sizes, in processor time of the main thread. */
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import { startStallProbe, type ThreadCost } from '../../../harness/stall-probe.ts'
import type { Bench } from '../../../harness/experiment.ts'

/** The number of calls that an application makes before it lets other work run. */
const callsPerBatch = 500
const samplesOfRead = 3

/** Starts a measurement in some process, and returns the function that ends it. */
export type Probe = () => Promise<() => Promise<ThreadCost>>

export const probeThisProcess: Probe = async () => {
  // The pauses let queued callbacks run, so that they count for the operation that caused them.
  await sleep(1)
  const stop = startStallProbe()
  return async () => {
    await sleep(1)
    return stop()
  }
}

/** Collects the costs of one pass through a scenario. */
export class Meter {
  /** The samples of each row. A row is named after the full size, whatever the size of the pass. */
  readonly costs = new Map<string, ThreadCost[]>()

  constructor(
    /** The size of this pass. */
    readonly size: number,
    private readonly probe: Probe,
  ) {}

  /** Measures an operation that changes the state, and so runs only once. */
  async once(row: string, operation: () => unknown): Promise<void> {
    const stop = await this.probe()
    await operation()
    this.costs.set(row, [...(this.costs.get(row) ?? []), await stop()])
  }

  async repeat(row: string, read: () => unknown): Promise<void> {
    for (let sample = 0; sample < samplesOfRead; sample += 1) await this.once(row, read)
  }
}

/**
 * Runs a scenario at a tenth of `fullSize` and at `fullSize`, and reports its rows. A small pass
 * comes first, because compiling the code would otherwise inflate the cost of the tenth.
 */
export async function compareSizes(
  bench: Bench,
  fullSize: number,
  scenario: (meter: Meter) => Promise<void>,
  probe: Probe = probeThisProcess,
): Promise<void> {
  const warmUp = new Meter(fullSize / 20, probe)
  const tenth = new Meter(fullSize / 10, probe)
  const full = new Meter(fullSize, probe)
  for (const meter of [warmUp, tenth, full]) await scenario(meter)

  for (const [name, fullCosts] of full.costs) {
    const row = bench.beginRow(name)
    for (const [sample, { cpuMs, stallMs }] of fullCosts.entries()) {
      const tenthMs = tenth.costs.get(name)![sample]!.cpuMs
      row.add('a tenth (ms)', tenthMs)
      row.add('all (ms)', cpuMs)
      row.add('ratio', cpuMs / tenthMs)
      row.add('longest stall (ms)', stallMs)
    }
  }
}

/** Calls `call` for each item, and awaits the results and `pause` after each batch. */
export async function inBatches<Item>(
  items: readonly Item[],
  call: (item: Item) => unknown,
  pause: () => unknown = () => {},
): Promise<void> {
  for (let first = 0; first < items.length; first += callsPerBatch) {
    await Promise.all(items.slice(first, first + callsPerBatch).map(call))
    await pause()
    await setImmediate()
  }
}
