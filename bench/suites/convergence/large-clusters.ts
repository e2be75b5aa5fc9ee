import { fork } from 'node:child_process'
import { join } from 'node:path'
import {
  formatCount,
  MeasurementError,
  minQuotedSamples,
  type Bench,
  type Row,
  type Sizes,
  type Experiment,
} from '../../harness/experiment.ts'
import { formatFigure, summarise } from '../../report/statistics.ts'
import { costColumns, measureCluster as measureRealCluster } from '../cost/simultaneous-start.ts'
import type { Emulation, Report } from './large-clusters/main.ts'

const defaultKeys = 10
/**
 * How many times its CPU time a task takes on an emulated host. Those need less CPU than real nodes,
 * because they share compiled code and caches. The factor is fixed, because measurements of it vary
 * from 2.7 to 5.8, which would hide the difference between two releases. This is the cautious end.
 */
const slowdown = 5.8
/**
 * An attempt yields no sample if noise hides the cost of a change. The check warns if all samples
 * are further from `slowdown` than the factor `tolerance`.
 */
const check = {
  name: 'the check of the slowdown',
  maxNodes: 16,
  samples: 3,
  maxAttempts: 5,
  tolerance: 2,
}

/**
 * One heap holds all nodes, and no host must pay for collecting it. These options make collections
 * rare, and make each a single pause, which `task-meter.ts` can recognise. The steps of incremental
 * marking would pass for work of a host, and stall it for seconds.
 */
const heapOptions = [
  '--no-incremental-marking',
  '--initial-old-space-size=3000',
  '--max-old-space-size=8000',
  '--max-semi-space-size=64',
  // Without this, each 64 MB of buffers causes a full collection.
  '--external-memory-accounted-in-global-limit',
]

const nodeCountsOf = ({ nodes = [25, 50, 100] }: Sizes): readonly number[] => nodes

export const largeClusters: Experiment = {
  title: ({ keys = defaultKeys }) =>
    `Nodes with default settings and a cluster key start within a second, and find each other by mDNS. Each has ${formatCount(keys, 'key')}. Costs are for one node, and processors are slowed down by a factor of ${slowdown}`,
  network: 'emulated',
  flags: ['nodes', 'keys', 'faults'],

  plan: (sizes) => ({
    rows: [...nodeCountsOf(sizes).map((count) => formatCount(count, 'node')), check.name],
    nodesMax: Math.max(...nodeCountsOf(sizes)),
  }),

  async run(bench) {
    for (const nodes of nodeCountsOf(bench.sizes)) {
      const row = bench.beginRow(formatCount(nodes, 'node'))
      await row.attempt(() => emulate(bench, row, { nodes, slowdown, isCalibration: false }))
    }

    if (!bench.isBaseline) await bench.beginRow(check.name).attempt(() => checkSlowdown(bench))
  },
}

/**
 * Measures one cluster size with real and with emulated nodes, and reports the slowdown at which a
 * change costs both the same. It adds nothing to the table, because `startup` has the real nodes.
 */
async function checkSlowdown(bench: Bench): Promise<void> {
  const nodes = Math.min(check.maxNodes, Math.max(...nodeCountsOf(bench.sizes)))

  const realCosts = await sampleChangeCosts((row) =>
    measureRealCluster(bench, row, 'Lampfield', nodes),
  )
  const emulatedCosts = await sampleChangeCosts((row) =>
    emulate(bench, row, { nodes, slowdown: 1, isCalibration: true }),
  )

  const ratios = realCosts.map((cost, index) => cost / emulatedCosts[index]!)
  const { low, median, high } = summarise(ratios)
  const isFarOff = low > check.tolerance * slowdown || high < slowdown / check.tolerance
  const warning = isFarOff
    ? ` That is far from ${slowdown}, so the rows are no guide to real nodes.`
    : ''
  bench.remark(
    `Check of the slowdown: a change costs ${nodes} real nodes ${formatFigure(median)} (${formatFigure(low)} to ${formatFigure(high)}) times as much processor time as emulated ones without slowdown, in ${ratios.length} samples.${warning}`,
  )
}

type Measure = (row: Pick<Row, 'add'>) => Promise<void>

async function sampleChangeCosts(measure: Measure): Promise<number[]> {
  const costs: number[] = []
  for (let attempt = 0; attempt < check.maxAttempts; attempt += 1) {
    await measure({
      add(column, cost = 0) {
        if (column === costColumns.changeCpu && cost > 0) costs.push(cost)
      },
    })
    if (costs.length === check.samples) return costs
  }
  throw new MeasurementError('noise hid the cost of a change')
}

/** Emulates one cluster in a new process, because the emulation replaces parts of Node.js. */
async function emulate(
  bench: Bench,
  row: Pick<Row, 'add'>,
  settings: Omit<Emulation, 'lampfield' | 'keys' | 'faults'>,
): Promise<void> {
  const { keys = defaultKeys, faults = minQuotedSamples } = bench.sizes
  const emulation: Emulation = { ...settings, lampfield: bench.lampfield, keys, faults }
  const child = fork(
    join(import.meta.dirname, 'large-clusters/main.ts'),
    [JSON.stringify(emulation)],
    {
      execArgv: [...process.execArgv, ...heapOptions],
    },
  )

  const label = `${formatCount(settings.nodes, 'node')}${bench.isBaseline ? ' (the other revision)' : ''}`
  const ended = new Promise<void>((resolve, reject) => {
    child.on('message', (report: Report) => {
      if (report.kind === 'samples') row.add(report.measure, ...report.samples)
      else if (report.kind === 'remark') bench.remark(`${label}: ${report.sentence}`)
      else if (report.kind === 'failed') reject(new MeasurementError(report.reason))
      else resolve()
    })
    child.on('exit', (code, signal) => {
      reject(new MeasurementError(`the emulation exited with ${signal ?? code}`))
    })
  })

  try {
    await ended
  } finally {
    child.kill('SIGKILL')
  }
}
