import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../../harness/cluster.ts'
import { linkSettleMs, openSites, type LinkOptions, type Sites } from '../../harness/sites.ts'
import { formatCount, type Bench, type Row, type Experiment } from '../../harness/experiment.ts'
import { withTimeout } from '../../harness/time.ts'

const observationMs = 10_000
const joinKeys = 5000
const joinTimeoutMs = 120_000

interface Scenario {
  readonly link?: LinkOptions
  readonly disturb?: (sites: Sites) => Promise<unknown>
}

const scenarios: Readonly<Record<string, Scenario>> = {
  'an idle link': {},
  'after an outage of 5 s': { disturb: (sites) => causeOutage(sites, 5000) },
  'after an outage of 10 s': { disturb: (sites) => causeOutage(sites, 10_000) },
  'a backup fills 1 Mbit/s and 3 s of buffer': {
    link: { kbitPerSecond: 1000, bufferMs: 3000 },
    disturb: (sites) => sites.startBackup(),
  },
}

export const linkConditions: Experiment = {
  title:
    'A head office and a branch, on a WAN link with a round trip of 40 ms. A flicker is a state that disappears at one of them',
  network: 'namespaces',
  needs: ['perl'],

  async run(bench) {
    // Run the scenarios concurrently, because they spend most of their time waiting.
    await Promise.all(
      Object.entries(scenarios).map(([name, scenario]) => {
        const row = bench.beginRow(name)
        return row.attempt(() => measureScenario(bench, row, scenario))
      }),
    )
    await Promise.all(
      [256, 64].map((kbitPerSecond) => {
        const row = bench.beginRow(`${formatCount(joinKeys, 'device')} at ${kbitPerSecond} kbit/s`)
        return row.attempt(() => measureJoin(bench, row, kbitPerSecond))
      }),
    )
  },
}

async function causeOutage({ link }: Sites, durationMs: number): Promise<void> {
  link.isOut = true
  await sleep(durationMs)
  link.isOut = false
}

async function measureScenario(bench: Bench, row: Row, scenario: Scenario): Promise<void> {
  await using sites = await openSites(scenario.link ?? {})
  const { office, branch, link } = sites
  await using cluster = new Cluster(bench, [office, branch])
  await cluster.start([office])
  await cluster.start([branch])
  await sleep(linkSettleMs)

  await scenario.disturb?.(sites)
  const bytesBefore = link.bytes.up
  await sleep(observationMs)
  if (scenario.disturb === undefined) {
    const bits = 8 * (link.bytes.up - bytesBefore)
    row.add('sent by the branch, with all headers (kbit/s)', bits / observationMs)
  }

  for (const value of ['INUSE', 'RINGING', 'INUSE', 'RINGING', 'INUSE']) {
    const shown = cluster.untilValue('Single', value, [office])
    const setAt = await branch.call('set', 'Single', value)
    row.add('delay of a change (ms)', (await shown) - setAt)
    await sleep(500)
  }
  row.add('flickers', await cluster.total('droppedStates'))
}

async function measureJoin(bench: Bench, row: Row, kbitPerSecond: number): Promise<void> {
  await using sites = await openSites({ kbitPerSecond, bufferMs: 1000 })
  const { office, branch, link } = sites
  await using cluster = new Cluster(bench, [office, branch])
  await cluster.start([office])
  await office.call('writeBurst', { first: 0, keys: joinKeys })

  const startedAt = await cluster.join(branch)
  const completeAt = await withTimeout(
    joinTimeoutMs,
    'the join',
    cluster.untilBurst(joinKeys, [branch]),
  )
  row.add('join (s)', (completeAt - startedAt) / 1000)
  row.add('join, with all headers (kB)', link.bytes.down / 1000)
}
