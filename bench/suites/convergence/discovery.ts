import { setTimeout as sleep } from 'node:timers/promises'
import { Cluster } from '../../harness/cluster.ts'
import { assertFitsMachine } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import {
  byClusterSize,
  minQuotedSamples,
  type Bench,
  type Row,
  type Sizes,
  type Experiment,
} from '../../harness/experiment.ts'

function nodeCountsOf({ nodes, isQuick, isPublished }: Sizes): readonly number[] {
  if (isPublished) return nodes ?? [8]
  return nodes ?? (isQuick ? [3] : [2, 4, 8])
}

/** Network namespaces confine the multicast traffic to this machine. */
export const discovery: Experiment = {
  title:
    'The last node of a cluster starts without any address, and finds the others by mDNS. Times are from its start',
  network: 'namespaces',
  flags: ['nodes'],
  curves: [{ label: 'nodes', scale: 'log' }],
  ...byClusterSize(nodeCountsOf, measureCluster),
}

async function measureCluster(bench: Bench, row: Row, count: number): Promise<void> {
  assertFitsMachine(count)
  const members = count - 1
  const samples = bench.sizes.isQuick ? 2 : minQuotedSamples
  const hosts = NamespaceHost.createMany(members + samples)
  await using cluster = new Cluster(bench, hosts, { mdns: true })
  await cluster.start(hosts.slice(0, members))

  // Use a new host for each sample. The members would redial an address that they already know,
  // which would bypass mDNS.
  for (const newcomer of hosts.slice(members)) {
    const startedAt = await cluster.join(newcomer)
    const listeningAt = await cluster.untilValue('Started', 'INUSE', [newcomer])
    const completeAt = await cluster.untilSeesOthers(newcomer)
    row.add('it listens (ms)', listeningAt - startedAt)
    row.add('it has found all others (ms)', completeAt - startedAt)

    newcomer.kill()
    // Wait before the next sample, because a member answers at most one mDNS query per second.
    if (newcomer !== cluster.last) await sleep(1000)
  }
}
