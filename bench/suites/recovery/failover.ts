import { setTimeout as sleep } from 'node:timers/promises'
import { Cleanup } from '../../harness/cleanup.ts'
import { Cluster } from '../../harness/cluster.ts'
import { timerCycleMs } from '../../harness/measures.ts'
import { range } from '../../harness/numbers.ts'
import { linkSettleMs, openSites, type Sites } from '../../harness/sites.ts'
import type { Row, Suite } from '../../harness/suite.ts'
import { now } from '../../harness/time.ts'

const faultsPerRow = 9
const measure = 'until a change has crossed both ways (ms)'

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
export const failover: Suite = {
  question: 'How fast does a branch recover when its public address or its path changes?',
  title: `Two daemons on a WAN link with a round trip of 40 ms, and ${faultsPerRow} faults for each row`,
  network: 'namespaces',
  needs: ['perl', 'nft'],
  products: ['Lampfield daemon', 'corosync'],

  async run(bench) {
    await using cleanup = new Cleanup()
    const measurements: (() => Promise<void>)[] = []

    for (const [name, scenario] of Object.entries(scenarios)) {
      const { product, hasBackupPath = false } = scenario
      if (!bench.products.has(product)) continue

      const row = bench.beginRow(name)
      // Fix the order of the rows, which would otherwise follow the first result of each.
      row.add(measure)
      const sites = await openSites({ nat: product !== 'corosync' })
      cleanup.onTestFinished(async () => sites[Symbol.asyncDispose]())

      const backupAddresses = hasBackupPath ? sites.addBackupPath() : []
      const options = { product, backupAddresses, mdns: false }
      const cluster = new Cluster(bench, [sites.office, sites.branch], options)
      cleanup.onTestFinished(() => cluster[Symbol.asyncDispose]())
      await cluster.start()
      measurements.push(() => row.attempt(() => measureFaults(row, cluster, sites, scenario)))
    }
    await Promise.all(measurements.map((measureRow) => measureRow()))
  },
}

async function measureFaults(
  row: Row,
  cluster: Cluster,
  sites: Sites,
  scenario: Scenario,
): Promise<void> {
  for (const round of range(faultsPerRow)) {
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
