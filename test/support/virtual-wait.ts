/** Waits in virtual time. One that fails says which server lacks what. */
import assert from 'node:assert/strict'
import type { Node } from 'lampfield'
import type { VirtualCluster } from 'lampfield/testing'

/** A failure lists this many differences. */
const linesMax = 12

export async function within(
  cluster: VirtualCluster,
  condition: () => boolean,
  limitMs: number,
  stepMs?: number,
): Promise<void> {
  const tookMs = await cluster.until(condition, limitMs, stepMs)
  if (tookMs === undefined) fail(cluster, `${String(condition)} did not hold within ${limitMs} ms`)
}

export async function allAlive(cluster: VirtualCluster, limitMs?: number): Promise<void> {
  const tookMs = await cluster.settle(limitMs)
  if (tookMs === undefined) fail(cluster, 'not all servers see each other alive')
}

function fail({ servers }: VirtualCluster, sentence: string): never {
  const nodes = servers.map(({ node }) => node).filter(({ status }) => status === 'running')
  const lines = nodes.flatMap((node) => [
    ...missingMembers(node, nodes),
    ...otherValues(node, nodes),
  ])
  assert.fail([sentence, ...lines.slice(0, linesMax)].join('\n'))
}

function* missingMembers(node: Node, nodes: readonly Node[]): Generator<string> {
  if (!node.hasJoined()) yield `${node.name} has not joined`

  const members = node.members()
  for (const other of nodes.filter((each) => each !== node)) {
    const { status = 'unknown' } = members.find(({ peer }) => peer === other.peer) ?? {}
    if (status !== 'alive') yield `${node.name} takes ${other.name} for ${status}`
  }
}

/** Compares a node with the first one. */
function* otherValues(node: Node, [first = node]: readonly Node[]): Generator<string> {
  const [ours, theirs] = [stateOf(node), stateOf(first)]
  for (const id of new Set([...ours.keys(), ...theirs.keys()])) {
    const [here = 'nothing', there = 'nothing'] = [ours.get(id), theirs.get(id)]
    if (here !== there) yield `${node.name} shows ${here} for ${id}, and ${first.name} ${there}`
  }
}

function stateOf(node: Node): Map<string, string> {
  const entries = node
    .channels()
    .filter(({ subscribe }) => subscribe)
    .flatMap(({ channel }) =>
      node
        .list(channel)
        .map(({ key, value }) => [`${channel} ${key}`, JSON.stringify(value)] as const),
    )
  return new Map(entries)
}
