/** The table of all suites. A new one is a file in `suites`, and a row here. */
import type { Suite } from './harness/suite.ts'
import { asterisk } from './suites/asterisk.ts'
import { bulk } from './suites/bulk.ts'
import { connection } from './suites/connection.ts'
import { convergence } from './suites/convergence.ts'
import { cost } from './suites/cost.ts'
import { cuts } from './suites/cuts.ts'
import { death } from './suites/death.ts'
import { discovery } from './suites/discovery.ts'
import { growth } from './suites/growth.ts'
import { headline } from './suites/headline.ts'
import { healing } from './suites/healing.ts'
import { bulkImport } from './suites/import.ts'
import { join } from './suites/join.ts'
import { lines } from './suites/lines.ts'
import { loss } from './suites/loss.ts'
import { memory } from './suites/memory.ts'
import { names } from './suites/names.ts'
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

/** These run by default. */
export const defaultSuites: Suites = {
  real,
  discovery,
  convergence,
  relays,
  loss,
  cuts,
}

/** `--all` adds these. */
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

/** Each of these takes minutes, and runs with `--only`. */
export const slowSuites: Suites = {
  headline,
  'tcp-loss': tcpLoss,
  cost,
  scale,
  asterisk,
  recovery,
}

export const suites: Suites = { ...defaultSuites, ...extraSuites, ...slowSuites }

interface PublishOptions {
  /** Set it only if the plot shows more than the table. */
  readonly hasPlot?: boolean
  readonly products?: readonly string[]
}

/** The tables of measurements.md, which `--readme` measures. Each answers a user's question. */
export const publishedSuites: Readonly<Record<string, PublishOptions>> = {
  headline: { products: ['Lampfield daemon', 'corosync'] },
  asterisk: {},
  recovery: {},
  real: { hasPlot: true },
  healing: { hasPlot: true },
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
