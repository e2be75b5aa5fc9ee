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
const maxCalibrationNodes = 16
/** An attempt yields no sample if noise hides the cost of a change. */
const calibration = { samples: 3, maxAttempts: 5 }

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

const calibrationNodesOf = (sizes: Sizes): number =>
  Math.min(maxCalibrationNodes, Math.max(...nodeCountsOf(sizes)))

function calibrationRowsOf(sizes: Sizes): { readonly real: string; readonly emulated: string } {
  const count = calibrationNodesOf(sizes)
  return { real: `${count} real nodes`, emulated: `${count} nodes, without slowdown` }
}

export const largeClusters: Experiment = {
  title: ({ keys = defaultKeys }) =>
    `Nodes with default settings and a cluster key start within a second, and find each other by mDNS. Each has ${formatCount(keys, 'key')}. Costs are for one node`,
  network: 'emulated',
  flags: ['nodes', 'keys', 'faults'],

  plan: (sizes) => ({
    rows: [
      ...Object.values(calibrationRowsOf(sizes)),
      ...nodeCountsOf(sizes).map((count) => formatCount(count, 'node')),
    ],
    nodesMax: Math.max(...nodeCountsOf(sizes)),
  }),

  async run(bench) {
    const slowdown = await bench.calibrate(() => measureSlowdown(bench))

    for (const nodes of nodeCountsOf(bench.sizes)) {
      const row = bench.beginRow(formatCount(nodes, 'node'))
      await row.attempt(() => emulate(bench, row, { nodes, slowdown, isCalibration: false }))
    }
  },
}

/**
 * Measures one cluster size with real and with emulated nodes, and returns the slowdown at which a
 * change costs both the same. Emulated hosts need less, because they share compiled code and caches.
 */
async function measureSlowdown(bench: Bench): Promise<number> {
  const nodes = calibrationNodesOf(bench.sizes)
  const rows = calibrationRowsOf(bench.sizes)

  const realCosts = await sampleChangeCosts(bench.beginRow(rows.real), (row) =>
    measureRealCluster(bench, row, 'Lampfield', nodes),
  )
  const emulatedCosts = await sampleChangeCosts(bench.beginRow(rows.emulated), (row) =>
    emulate(bench, row, { nodes, slowdown: 1, isCalibration: true }),
  )

  const ratios = realCosts.map((cost, index) => Math.max(1, cost / emulatedCosts[index]!))
  const { low, median, high } = summarise(ratios)
  bench.remark(
    `The slowdown is ${formatFigure(median)} (${formatFigure(low)} to ${formatFigure(high)}), from ${ratios.length} samples of the processor time for a change in each of the two rows with ${nodes} nodes that calibrate it.`,
  )
  return Number(median.toPrecision(2))
}

type Measure = (row: Pick<Row, 'add'>) => Promise<void>

async function sampleChangeCosts(row: Row, measure: Measure): Promise<number[]> {
  const costs: number[] = []
  for (let attempt = 0; attempt < calibration.maxAttempts; attempt += 1) {
    const cost = await measureChangeCost(row, measure)
    if (cost > 0) costs.push(cost)
    if (costs.length === calibration.samples) return costs
  }
  throw new MeasurementError('noise hid the cost of a change')
}

/** Adds only the cost columns of a measurement to a row, and returns the cost of a change. */
async function measureChangeCost(row: Row, measure: Measure): Promise<number> {
  const columns: readonly string[] = Object.values(costColumns)
  let changeCost = Number.NaN

  await measure({
    add(column, ...samples) {
      if (columns.includes(column)) row.add(column, ...samples)
      if (column === costColumns.changeCpu) changeCost = samples[0]!
    },
  })

  return changeCost
}

/** Emulates one cluster in a new process, because the emulation replaces parts of Node.js. */
async function emulate(
  { lampfield, sizes: { keys = defaultKeys, faults = minQuotedSamples } }: Bench,
  row: Pick<Row, 'add'>,
  settings: Omit<Emulation, 'lampfield' | 'keys' | 'faults'>,
): Promise<void> {
  const emulation: Emulation = { ...settings, lampfield, keys, faults }
  const child = fork(
    join(import.meta.dirname, 'large-clusters/main.ts'),
    [JSON.stringify(emulation)],
    {
      execArgv: [...process.execArgv, ...heapOptions],
    },
  )

  const ended = new Promise<void>((resolve, reject) => {
    child.on('message', (report: Report) => {
      if (report.kind === 'samples') row.add(report.measure, ...report.samples)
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
