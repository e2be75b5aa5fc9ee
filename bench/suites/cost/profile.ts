import { readFileSync } from 'node:fs'
import type { Profiler } from 'node:inspector'
import { Cluster } from '../../harness/cluster.ts'
import { BurstWriter, collectSamples } from '../../harness/measures.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { sum } from '../../harness/numbers.ts'
import { formatCount, type Suite } from '../../harness/suite.ts'

/** Patterns that assign a source path to a component of the profile. The first match wins. */
const componentPatterns: Readonly<Record<string, RegExp>> = {
  'garbage collector': /^\(garbage collector\)/,
  'Yjs and lib0': /node_modules\/(yjs|lib0)\//,
  'cluster state and checks': /src\/model\//,
  'feed, with the JSON of its entries': /src\/cluster\/feed\//,
  'libp2p, ciphers and sockets': /node_modules\/|src\/cluster\/network\//,
  'rest of Lampfield': /src\//,
  'Node.js and the bench': /^/,
}
const keys = 20_000
const warmUps = 2
const profiledBursts = 5

export const profile: Suite = {
  question: 'Which components use the CPU time of a writer and a reader?',
  title: `One of 2 nodes sets new keys, in ${profiledBursts} bursts of ${formatCount(keys, 'key')}. The samples of V8's profiler in the main thread of each`,
  network: 'namespaces',

  async run(bench) {
    await using cluster = new Cluster(bench, NamespaceHost.createMany(2))
    await cluster.start()

    const bursts = new BurstWriter(cluster)
    await collectSamples(() => bursts.time(keys), { count: warmUps })
    for (const host of cluster.hosts) await host.call('startProfiler')
    await collectSamples(() => bursts.time(keys), { count: profiledBursts })

    const writer = percentsByComponent(await cluster.first.call('stopProfiler'), bench.lampfield)
    const reader = percentsByComponent(await cluster.last.call('stopProfiler'), bench.lampfield)
    for (const component of Object.keys(componentPatterns)) {
      const row = bench.beginRow(component)
      row.add('writer (%)', writer.get(component) ?? 0)
      row.add('reader (%)', reader.get(component) ?? 0)
    }
  },
}

/** Returns the percentage of the profiler's non-idle samples that falls into each component. */
function percentsByComponent({ nodes }: Profiler.Profile, bundle: string): Map<string, number> {
  const sources = sourcesByLine(bundle)
  const nodesById = new Map(nodes.map((node) => [node.id, node]))
  const hits = new Map<string, number>()

  /**
   * Returns the source of a profile node, or undefined for a Node.js built-in, whose time is
   * attributed to its caller.
   */
  function sourceOf({ callFrame }: Profiler.ProfileNode): string | undefined {
    const { functionName, url, lineNumber } = callFrame
    if (url.endsWith(bundle)) return sources[lineNumber]
    return url.startsWith('file:') || functionName.startsWith('(') ? functionName : undefined
  }

  function visit(node: Profiler.ProfileNode, caller: string): void {
    const source = sourceOf(node) ?? caller
    if (source === '(idle)') return

    const [component] = Object.entries(componentPatterns).find(([, pattern]) =>
      pattern.test(source),
    )!
    hits.set(component, (hits.get(component) ?? 0) + (node.hitCount ?? 0))
    for (const child of node.children ?? []) visit(nodesById.get(child)!, source)
  }

  visit(nodes[0]!, '')
  const total = sum([...hits.values()])
  return new Map([...hits].map(([component, count]) => [component, (100 * count) / total]))
}

/**
 * Returns the original source path for each line of a bundle. It relies on the comment with the
 * path that esbuild puts before each file's code.
 */
function sourcesByLine(bundle: string): string[] {
  const sources: string[] = []
  for (const line of readFileSync(bundle, 'utf8').split('\n')) {
    const path = /^\/\/ (\S*(?:node_modules|src)\/\S+)$/.exec(line)?.[1]
    sources.push(path ?? sources.at(-1) ?? '')
  }
  return sources
}
