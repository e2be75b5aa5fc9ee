import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { ip, Lan } from '../../../test/support/lan.ts'
import { Cleanup } from '../../harness/cleanup.ts'
import { Cluster } from '../../harness/cluster.ts'
import { assertFitsMachine, timerCycleMs } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { range } from '../../harness/numbers.ts'
import { killGroup } from '../../harness/processes.ts'
import { linkSettleMs, openSites } from '../../harness/sites.ts'
import {
  formatCount,
  type Bench,
  type Row,
  type Sizes,
  type Experiment,
} from '../../harness/experiment.ts'
import { now } from '../../harness/time.ts'

/** By default, larger clusters are fewer, so that the number of daemons stays about the same. */
const daemonsPerRow = 14

/** Each cluster has one partition of each length. */
function layoutOf({ nodes: [nodes = 2] = [], faults }: Sizes) {
  return { nodes, clusters: faults ?? Math.ceil(daemonsPerRow / nodes) }
}

const lengthsSecondsOf = ({ sizes }: Bench): readonly number[] =>
  sizes.partitionSeconds ?? [5, 60, 300]

/**
 * A partition lasts up to this much longer than planned, so that its end is not in step with a
 * backoff.
 */
const jitterMs = (seconds: number): number => Math.max(timerCycleMs, 100 * seconds)

/**
 * The head start of each cluster over the next. Otherwise all clusters would end their first partition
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

/** The hosts of a cluster, and a switch for the network between the last one and the others. */
interface Network {
  readonly hosts: readonly NamespaceHost[]
  readonly mdns: boolean
  /** Whether the last daemon has seen library nodes crash, and sees one more in each outage. */
  readonly hasCrashes?: boolean
  setConnected(isConnected: boolean): void
}

const networks: Readonly<Record<string, (cleanup: Cleanup, nodes: number) => Promise<Network>>> = {
  'a LAN, with mDNS': async (cleanup, nodes) => createLan(cleanup, nodes, { mdns: true }),
  'a LAN, with a peer line only': async (cleanup, nodes) =>
    createLan(cleanup, nodes, { mdns: false }),
  'a WAN link of 40 ms, with NAT': createWan,
  'the same, with 20 dead addresses': async (cleanup, nodes) => ({
    ...(await createWan(cleanup, nodes)),
    hasCrashes: true,
  }),
}

/** measurements.md describes the method. */
export const outages: Experiment = {
  title(sizes) {
    const { nodes, clusters } = layoutOf(sizes)
    return `Time to heal, by the length of the partition. Each row has ${formatCount(clusters, 'cluster')} of ${nodes} daemons, and the partition isolates one daemon`
  },
  network: 'namespaces',
  needs: ['perl', 'nft'],
  flags: ['nodes', 'partition', 'faults'],

  async run(bench) {
    const { nodes, clusters } = layoutOf(bench.sizes)
    assertFitsMachine(nodes)
    await using cleanup = new Cleanup()
    const measurements: (() => Promise<void>)[] = []

    for (const [name, createNetwork] of Object.entries(networks)) {
      const row = bench.beginRow(name)
      // Fix the order of the rows, which would otherwise follow the first result of each.
      row.add(measureOf(lengthsSecondsOf(bench)[0]!))
      for (const _ of range(clusters)) {
        const network = await createNetwork(cleanup, nodes)
        const { hosts, mdns } = network
        const cluster = new Cluster(bench, hosts, { product: 'Lampfield daemon', mdns })
        cleanup.onTestFinished(() => cluster[Symbol.asyncDispose]())

        await cluster.start()
        if (network.hasCrashes === true) await crashEarlierNodes(bench, network)
        measurements.push(() => row.attempt(() => measureCluster(bench, row, cluster, network)))
      }
    }
    await Promise.all(measurements.map((measure, index) => sleep(index * staggerMs).then(measure)))
  },
}

function createLan(cleanup: Cleanup, nodes: number, { mdns }: { readonly mdns: boolean }): Network {
  const lan = new Lan(cleanup, nodes)
  for (const host of lan.hosts) ip(`-n ${host} route add default dev eth0`)

  return {
    hosts: lan.hosts.map((host, index) => new NamespaceHost(`10.77.0.${index + 1}`, host)),
    mdns,
    setConnected: (isConnected) => lan[isConnected ? 'plug' : 'unplug'](lan.hosts.at(-1)!),
  }
}

async function createWan(cleanup: Cleanup, nodes: number): Promise<Network> {
  const sites = await openSites({ nat: true }, nodes)
  cleanup.onTestFinished(async () => sites[Symbol.asyncDispose]())
  return {
    hosts: sites.hosts,
    mdns: false,
    setConnected: (isConnected) => void (sites.link.isOut = !isConnected),
  }
}

async function startTemporaryNodes(
  bench: Bench,
  { hosts }: Network,
  count: number,
): Promise<ChildProcess> {
  const host = hosts.at(-1)!
  const args = [bench.lampfield, host.address, String(count)]
  const child = host.spawnNode(['--input-type=module', '-e', temporaryNodesScript, ...args])
  await once(child, 'message', { signal: AbortSignal.timeout(60_000) })
  return child
}

async function crashEarlierNodes(bench: Bench, network: Network): Promise<void> {
  const { count, perProcess } = earlierCrashes
  for (const _ of range(count / perProcess)) {
    killGroup(await startTemporaryNodes(bench, network, perProcess))
  }
}

async function measureCluster(
  bench: Bench,
  row: Row,
  cluster: Cluster,
  network: Network,
): Promise<void> {
  for (const [round, seconds] of lengthsSecondsOf(bench).entries()) {
    const victim =
      network.hasCrashes === true ? await startTemporaryNodes(bench, network, 1) : undefined
    await sleep(linkSettleMs + Math.random() * timerCycleMs)
    network.setConnected(false)

    const keys = cluster.hosts.map((_, number) => `Outage/${round}-${number}`)
    await Promise.all(cluster.hosts.map((host, number) => host.call('set', keys[number]!, 'INUSE')))
    await sleep(750 * seconds)
    if (victim !== undefined) killGroup(victim)
    await sleep(250 * seconds + Math.random() * jitterMs(seconds))

    const healedAt = now()
    network.setConnected(true)
    const shownAt = await Promise.all(keys.map((key) => cluster.untilValue(key, 'INUSE')))
    row.add(measureOf(seconds), Math.max(...shownAt) - healedAt)
  }
}
