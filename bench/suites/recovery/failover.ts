import { setTimeout as sleep } from 'node:timers/promises'
import { Cleanup } from '../../harness/cleanup.ts'
import { Cluster } from '../../harness/cluster.ts'
import { assertFitsMachine, timerCycleMs } from '../../harness/measures.ts'
import { range } from '../../harness/numbers.ts'
import { linkSettleMs, openSites, type Sites } from '../../harness/sites.ts'
import { formatCount, type Experiment, type Row, type Sizes } from '../../harness/experiment.ts'
import { now } from '../../harness/time.ts'

const measure = 'until a change has crossed both ways (ms)'

const withDefaults = ({ nodes, faults = 9 }: Sizes) => ({ nodes: nodes?.[0] ?? 2, faults })

interface Scenario {
  readonly product: 'Lampfield daemon' | 'corosync'
  readonly hasBackupPath?: boolean
  /** Returns as soon as a new connection could work. */
  causeFault(sites: Sites): Promise<void> | void
}

const scenarios: Readonly<Record<string, Scenario>> = {
  'a new public address after an outage of 5 s': {
    product: 'Lampfield daemon',
    async causeFault({ link }) {
      link.isOut = true
      await sleep(5000)
      link.changePublicAddress()
      link.isOut = false
    },
  },
  'the firewall forgets its connections': {
    product: 'Lampfield daemon',
    causeFault: ({ link }) => link.forgetConnections(),
  },
  'one of two paths fails': {
    product: 'Lampfield daemon',
    hasBackupPath: true,
    causeFault: ({ link }) => link.failPathTo(link.connectedAddress()),
  },
  'the same, with corosync': {
    product: 'corosync',
    hasBackupPath: true,
    // corosync returns to its first link whenever that link works.
    causeFault: ({ link, office }) => link.failPathTo(office.address),
  },
}

/** measurements.md describes the method. */
export const failover: Experiment = {
  title(sizes) {
    const { nodes, faults } = withDefaults(sizes)
    return `One of ${nodes} daemons is behind a WAN link with a round trip of 40 ms. Each row has ${formatCount(faults, 'fault')}`
  },
  network: 'namespaces',
  flags: ['nodes', 'faults'],
  needs: ['perl', 'nft'],
  products: ['Lampfield daemon', 'corosync'],

  async run(bench) {
    const { nodes, faults } = withDefaults(bench.sizes)
    assertFitsMachine(nodes)
    await using cleanup = new Cleanup()
    const measurements: (() => Promise<void>)[] = []

    for (const [name, scenario] of Object.entries(scenarios)) {
      const { product, hasBackupPath = false } = scenario
      if (!bench.products.has(product)) continue
      if (hasBackupPath && nodes > 2) {
        bench.leaveOut(`the row "${name}"`, 'it needs exactly 2 nodes')
        continue
      }

      const row = bench.beginRow(name)
      // Fix the order of the rows, which would otherwise follow the first result of each.
      row.add(measure)
      const sites = await openSites({ nat: product !== 'corosync' }, nodes)
      cleanup.onTestFinished(async () => sites[Symbol.asyncDispose]())

      const backupAddresses = hasBackupPath ? sites.addBackupPath() : []
      const options = { product, backupAddresses, mdns: false }
      const cluster = new Cluster(bench, sites.hosts, options)
      cleanup.onTestFinished(() => cluster[Symbol.asyncDispose]())
      await cluster.start()
      measurements.push(() =>
        row.attempt(() => measureFaults(row, cluster, sites, scenario, faults)),
      )
    }
    await Promise.all(measurements.map((measureRow) => measureRow()))
  },
}

async function measureFaults(
  row: Row,
  cluster: Cluster,
  sites: Sites,
  scenario: Scenario,
  faults: number,
): Promise<void> {
  for (const round of range(faults)) {
    await sleep(linkSettleMs + Math.random() * timerCycleMs)
    await scenario.causeFault(sites)

    const changedAt = now()
    const keys = cluster.hosts.map((_, number) => `Failover/${round}-${number}`)
    await Promise.all(cluster.hosts.map((host, number) => host.call('set', keys[number]!, 'INUSE')))
    const shownAt = await Promise.all(keys.map((key) => cluster.untilValue(key, 'INUSE')))
    row.add(measure, Math.max(...shownAt) - changedAt)
    sites.link.restorePaths()
  }
  row.add('flickers', await cluster.total('droppedStates'))
}
