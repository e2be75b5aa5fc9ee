/** Where the time of a change goes. */
import { readFileSync } from 'node:fs'
import type { Profiler } from 'node:inspector'
import { storm, withNodes } from '../harness/measures.ts'
import type { Suite } from '../harness/suite.ts'

/** The parts, by the paths of their sources. The first that matches counts. */
const parts: Readonly<Record<string, RegExp>> = {
  'garbage collector': /^\(garbage collector\)/,
  'Yjs and lib0': /node_modules\/(yjs|lib0)\//,
  'cluster state and checks': /src\/model\//,
  'feed, with the JSON of its entries': /src\/cluster\/feed\//,
  'libp2p, ciphers and sockets': /node_modules\/|src\/cluster\/network\//,
  'rest of Lampfield': /src\//,
  'Node.js and the bench': /^/,
}
const changes = 20_000

/**
 * The source of each line of a built file. esbuild names each source in a comment before its code.
 */
function sourcesOf(built: string): string[] {
  let source = ''
  return readFileSync(built, 'utf8')
    .split('\n')
    .map((line) => (source = /^\/\/ (\S*(?:node_modules|src)\/\S+)$/.exec(line)?.[1] ?? source))
}

/**
 * The share of each part in the samples that are not idle. A function of Node.js counts for the
 * part that called it.
 */
function sharesOf({ nodes }: Profiler.Profile, built: string): Map<string, number> {
  const [sources, byId] = [sourcesOf(built), new Map(nodes.map((node) => [node.id, node]))]
  const counts = new Map(Object.keys(parts).map((part) => [part, 0]))
  function count(
    { callFrame, hitCount = 0, children = [] }: Profiler.ProfileNode,
    caller: string,
  ): void {
    const { functionName, url, lineNumber } = callFrame
    if (functionName === '(idle)') return
    const source = url.endsWith(built)
      ? sources[lineNumber]!
      : url.startsWith('file:') || functionName.startsWith('(')
        ? functionName
        : caller
    const part = Object.keys(parts).find((each) => parts[each]!.test(source))!
    counts.set(part, counts.get(part)! + hitCount)
    for (const child of children) count(byId.get(child)!, source)
  }
  count(nodes[0]!, '')
  const total = [...counts.values()].reduce((sum, each) => sum + each)
  return new Map([...counts].map(([part, samples]) => [part, samples / total]))
}

export const profile: Suite = {
  title:
    "One of 2 nodes sets 100,000 new keys, in bursts of 20,000. The samples of V8's profiler in the main thread of each",
  async run(bench) {
    await withNodes(bench, 2, async (cluster) => {
      for (let burst = 0; burst < 7; burst += 1) {
        // The first ones compile the code.
        if (burst === 2) for (const host of cluster.hosts) await host.tell({ do: 'profile' })
        await storm(cluster, changes, burst * changes)
      }
      for (const [index, column] of ['writer (%)', 'reader (%)'].entries()) {
        const answer = await cluster.hosts[index]!.tell({ do: 'profile' })
        for (const [part, share] of sharesOf(answer.profile!, bench.lampfield)) {
          bench.add(column, part, 100 * share)
        }
      }
    })
  },
}
