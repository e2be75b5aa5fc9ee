import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { ip, Lan } from '../../../test/support/lan.ts'
import { Cleanup } from '../../harness/cleanup.ts'
import { Cluster } from '../../harness/cluster.ts'
import { timerCycleMs } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { range } from '../../harness/numbers.ts'
import { killGroup } from '../../harness/processes.ts'
import { linkSettleMs, openSites } from '../../harness/sites.ts'
import { formatCount, type Bench, type Row, type Suite } from '../../harness/suite.ts'
import { now } from '../../harness/time.ts'

const pairsPerNetwork = 7

const lengthsSecondsOf = ({ sizes }: Bench): readonly number[] =>
  sizes.partitionSeconds ?? [5, 60, 300]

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

/** The library nodes that have crashed before the first outage, and how many share a process. */
const earlierCrashes = { count: 20, perProcess: 5 }

/** Starts temporary nodes, and reports when their peer has had time to remember them. */
const temporaryNodesScript = `
const [library, peer, count] = process.argv.slice(1)
const { createNode } = await import(library)
const options = { peers: [peer], mdns: false, clusterKey: new Uint8Array(32).fill(1) }
const nodes = Array.from({ length: Number(count) }, () => createNode(options))
for (const node of nodes) await node.start({ waitForJoin: false })
for (const node of nodes) await node.until(() => node.hasJoined())
setTimeout(() => process.send('joined'), 1500)`

const measureOf = (seconds: number): string => `after ${seconds} s (ms)`

/** Two hosts, and a switch for the network between them. */
interface HostPair {
  readonly hosts: readonly NamespaceHost[]
  readonly mdns: boolean
  /** Whether the second daemon has seen library nodes crash, and sees one more in each outage. */
  readonly hasCrashes?: boolean
  setConnected(isConnected: boolean): void
}

const networks: Readonly<Record<string, (cleanup: Cleanup) => Promise<HostPair>>> = {
  'a LAN, with mDNS': async (cleanup) => createLanPair(cleanup, { mdns: true }),
  'a LAN, with a peer line only': async (cleanup) => createLanPair(cleanup, { mdns: false }),
  'a WAN link of 40 ms, with NAT': createWanPair,
  'the same, with 20 dead addresses': async (cleanup) => ({
    ...(await createWanPair(cleanup)),
    hasCrashes: true,
  }),
}

/** measurements.md describes the method. */
export const outages: Suite = {
  question: 'Does a longer partition take longer to heal between real daemons?',
  title: `Time to heal, by the length of the partition, in ${formatCount(pairsPerNetwork, 'pair')} of daemons for each row`,
  network: 'namespaces',
  needs: ['perl', 'nft'],
  flags: ['partition'],

  async run(bench) {
    await using cleanup = new Cleanup()
    const measurements: (() => Promise<void>)[] = []

    for (const [name, createPair] of Object.entries(networks)) {
      const row = bench.beginRow(name)
      // Fix the order of the rows, which would otherwise follow the first result of each.
      row.add(measureOf(lengthsSecondsOf(bench)[0]!))
      for (const _ of range(pairsPerNetwork)) {
        const pair = await createPair(cleanup)
        const { hosts, mdns } = pair
        const cluster = new Cluster(bench, hosts, { product: 'Lampfield daemon', mdns })
        cleanup.onTestFinished(() => cluster[Symbol.asyncDispose]())

        await cluster.start()
        if (pair.hasCrashes === true) await crashEarlierNodes(bench, pair)
        measurements.push(() => row.attempt(() => measurePair(bench, row, cluster, pair)))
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

async function createWanPair(cleanup: Cleanup): Promise<HostPair> {
  const sites = await openSites({ nat: true })
  cleanup.onTestFinished(async () => sites[Symbol.asyncDispose]())
  return {
    hosts: [sites.office, sites.branch],
    mdns: false,
    setConnected: (isConnected) => void (sites.link.isOut = !isConnected),
  }
}

async function startTemporaryNodes(
  bench: Bench,
  { hosts }: HostPair,
  count: number,
): Promise<ChildProcess> {
  const host = hosts[1]!
  const args = [bench.lampfield, host.address, String(count)]
  const child = host.spawnNode(['--input-type=module', '-e', temporaryNodesScript, ...args])
  await once(child, 'message', { signal: AbortSignal.timeout(60_000) })
  return child
}

async function crashEarlierNodes(bench: Bench, pair: HostPair): Promise<void> {
  const { count, perProcess } = earlierCrashes
  for (const _ of range(count / perProcess)) {
    killGroup(await startTemporaryNodes(bench, pair, perProcess))
  }
}

async function measurePair(
  bench: Bench,
  row: Row,
  cluster: Cluster,
  pair: HostPair,
): Promise<void> {
  for (const [round, seconds] of lengthsSecondsOf(bench).entries()) {
    const victim = pair.hasCrashes === true ? await startTemporaryNodes(bench, pair, 1) : undefined
    await sleep(linkSettleMs + Math.random() * timerCycleMs)
    pair.setConnected(false)

    const keys = cluster.hosts.map((_, number) => `Outage/${round}-${number}`)
    await Promise.all(cluster.hosts.map((host, number) => host.call('set', keys[number]!, 'INUSE')))
    await sleep(750 * seconds)
    if (victim !== undefined) killGroup(victim)
    await sleep(250 * seconds + Math.random() * jitterMs(seconds))

    const healedAt = now()
    pair.setConnected(true)
    const shownAt = await Promise.all(keys.map((key) => cluster.untilValue(key, 'INUSE')))
    row.add(measureOf(seconds), Math.max(...shownAt) - healedAt)
  }
}
