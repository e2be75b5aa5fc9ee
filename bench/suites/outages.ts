/**
 * Measures whether a longer partition between real daemons takes longer to heal. measurements.md
 * describes the method.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { ip, Lan } from '../../test/support/lan.ts'
import { Cleanup } from '../harness/cleanup.ts'
import { Cluster } from '../harness/cluster.ts'
import { timerCycleMs } from '../harness/measures.ts'
import { NamespaceHost } from '../harness/namespace-host.ts'
import { range } from '../harness/numbers.ts'
import { linkSettleMs, openSites } from '../harness/sites.ts'
import { formatCount, type Row, type Suite } from '../harness/suite.ts'
import { now } from '../harness/time.ts'

const pairsPerNetwork = 7
const lengthsSeconds = [5, 60, 300]

/**
 * A partition lasts up to this much longer than planned, so that its end is not in step with a
 * backoff.
 */
const jitterMs = (seconds: number): number => Math.max(timerCycleMs, 100 * seconds)

/**
 * The head start of each pair over the next. Otherwise all pairs would end their first partition
 * within seconds, and their handshakes would wait for this machine's cores.
 */
const staggerMs = 1500

const measureOf = (seconds: number): string => `after ${seconds} s (ms)`

/** Two hosts, and a switch for the network between them. */
interface HostPair {
  readonly hosts: readonly NamespaceHost[]
  readonly mdns: boolean
  setConnected(isConnected: boolean): void
}

const networks: Readonly<Record<string, (cleanup: Cleanup) => Promise<HostPair>>> = {
  'a LAN, with mDNS': async (cleanup) => createLanPair(cleanup, { mdns: true }),
  'a LAN, with a peer line only': async (cleanup) => createLanPair(cleanup, { mdns: false }),

  async 'a WAN link of 40 ms, with NAT'(cleanup) {
    const sites = await openSites({ nat: true })
    cleanup.onTestFinished(async () => sites[Symbol.asyncDispose]())
    return {
      hosts: [sites.office, sites.branch],
      mdns: false,
      setConnected: (isConnected) => void (sites.link.isOut = !isConnected),
    }
  },
}

export const outages: Suite = {
  title: `Time to heal, by the length of the partition, in ${formatCount(pairsPerNetwork, 'pair')} of daemons for each row`,
  network: 'namespaces',
  needs: ['perl', 'nft'],

  async run(bench) {
    await using cleanup = new Cleanup()
    const measurements: (() => Promise<void>)[] = []

    for (const [name, createPair] of Object.entries(networks)) {
      const row = bench.beginRow(name)
      // Fix the order of the rows, which would otherwise follow the first result of each.
      row.add(measureOf(lengthsSeconds[0]!))
      for (const _ of range(pairsPerNetwork)) {
        const pair = await createPair(cleanup)
        const { hosts, mdns } = pair
        const cluster = new Cluster(bench, hosts, { product: 'Lampfield daemon', mdns })
        cleanup.onTestFinished(() => cluster[Symbol.asyncDispose]())

        await cluster.start()
        measurements.push(() => row.attempt(() => measurePair(row, cluster, pair)))
      }
    }
    await Promise.all(measurements.map((measure, index) => sleep(index * staggerMs).then(measure)))
  },
}

function createLanPair(cleanup: Cleanup, { mdns }: { readonly mdns: boolean }): HostPair {
  const lan = new Lan(cleanup, 2)
  for (const host of lan.hosts) ip(`-n ${host} route add default dev eth0`)

  return {
    hosts: lan.hosts.map((host, index) => new NamespaceHost(`10.77.0.${index + 1}`, host)),
    mdns,
    setConnected: (isConnected) => lan[isConnected ? 'plug' : 'unplug'](lan.hosts[1]!),
  }
}

async function measurePair(row: Row, cluster: Cluster, pair: HostPair): Promise<void> {
  for (const [round, seconds] of lengthsSeconds.entries()) {
    await sleep(linkSettleMs + Math.random() * timerCycleMs)
    pair.setConnected(false)

    const keys = cluster.hosts.map((_, number) => `Outage/${round}-${number}`)
    await Promise.all(cluster.hosts.map((host, number) => host.call('set', keys[number]!, 'INUSE')))
    await sleep(1000 * seconds + Math.random() * jitterMs(seconds))

    const healedAt = now()
    pair.setConnected(true)
    const shownAt = await Promise.all(keys.map((key) => cluster.untilValue(key, 'INUSE')))
    row.add(measureOf(seconds), Math.max(...shownAt) - healedAt)
  }
}
