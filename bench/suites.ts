/**
 * The registry of all benchmark suites. To add a suite, create a file in `suites/` and list it
 * here.
 */
import type { Suite } from './harness/suite.ts'
import { asterisk } from './suites/asterisk.ts'
import { bulk } from './suites/bulk.ts'
import { connection } from './suites/connection.ts'
import { convergence } from './suites/convergence.ts'
import { cost } from './suites/cost.ts'
import { cuts } from './suites/cuts.ts'
import { death } from './suites/death.ts'
import { discovery } from './suites/discovery.ts'
import { footprint } from './suites/footprint.ts'
import { growth } from './suites/growth.ts'
import { headline } from './suites/headline.ts'
import { healing } from './suites/healing.ts'
import { bulkImport } from './suites/import.ts'
import { join } from './suites/join.ts'
import { lines } from './suites/lines.ts'
import { loss } from './suites/loss.ts'
import { memory } from './suites/memory.ts'
import { names } from './suites/names.ts'
import { outages } from './suites/outages.ts'
import { partition } from './suites/partition.ts'
import { profile } from './suites/profile.ts'
import { real } from './suites/real.ts'
import { recovery } from './suites/recovery.ts'
import { relays } from './suites/relays.ts'
import { scale } from './suites/scale.ts'
import { tcpLoss } from './suites/tcp-loss.ts'
import { throughput } from './suites/throughput.ts'
import { versus } from './suites/versus.ts'

type Suites = Readonly<Record<string, Suite>>

/** The suites that run when none are selected on the command line. */
export const defaultSuites: Suites = {
  real,
  discovery,
  convergence,
  relays,
  loss,
  cuts,
}

/** The suites that `--all` runs in addition to the default ones. */
export const extraSuites: Suites = {
  healing,
  connection,
  partition,
  death,
  join,
  throughput,
  profile,
  lines,
  import: bulkImport,
  bulk,
  memory,
  growth,
  names,
  versus,
}

/** Suites that take minutes each. `--all` skips them, so select them with `--only`. */
export const slowSuites: Suites = {
  headline,
  outages,
  'tcp-loss': tcpLoss,
  cost,
  footprint,
  scale,
  asterisk,
  recovery,
}

export const suites: Suites = { ...defaultSuites, ...extraSuites, ...slowSuites }

interface PublishOptions {
  /**
   * Whether to publish a plot next to the table. Set this only if the plot reveals something that
   * the table does not.
   */
  readonly hasPlot?: boolean
  readonly products?: readonly string[]
}

/**
 * The suites that `--readme` runs to fill the tables in measurements.md. Each was chosen because it
 * answers a question that users have.
 */
export const publishedSuites: Readonly<Record<string, PublishOptions>> = {
  headline: { products: ['Lampfield daemon', 'corosync'] },
  asterisk: {},
  recovery: {},
  real: { hasPlot: true },
  healing: { hasPlot: true },
  outages: {},
  discovery: {},
  'tcp-loss': {},
  scale: {},
  connection: {},
  convergence: {},
  versus: {
    products: [
      'Lampfield daemon',
      'Lampfield',
      'corosync',
      'corosync, many changes in a message',
      'Serf',
    ],
  },
  memory: {},
  lines: {},
  import: {},
}
