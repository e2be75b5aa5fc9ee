/**
 * Helpers that wait for a condition in virtual time. On a timeout, they list how the servers
 * differ.
 */
import assert from 'node:assert/strict'
import type { Node } from 'lampfield'
import type { VirtualCluster, VirtualServer } from 'lampfield/testing'

/** The maximum number of differences listed in a failure message. */
const maxDifferences = 12

export async function waitUntil(
  cluster: VirtualCluster,
  condition: () => boolean,
  limitMs: number,
  stepMs?: number,
): Promise<void> {
  const tookMs = await cluster.until(condition, limitMs, stepMs)
  if (tookMs === undefined) fail(cluster, `${String(condition)} did not hold within ${limitMs} ms`)
}

export async function waitUntilAllAlive(cluster: VirtualCluster, limitMs?: number): Promise<void> {
  const tookMs = await cluster.untilAllAlive(limitMs)
  if (tookMs === undefined) fail(cluster, 'not all servers see each other alive')
}

/**
 * Waits until the servers of a LAN have measured their connections. Until then, a server can look
 * far, and gets the timeout of a WAN link.
 */
export async function waitUntilAllNear(cluster: VirtualCluster): Promise<void> {
  await waitUntilAllAlive(cluster)
  const seesAllNear = ({ node }: VirtualServer): boolean =>
    node.members().every(({ distance }) => distance === 'near')
  await waitUntil(cluster, () => cluster.servers.every(seesAllNear), 2000, 10)
}

function fail({ servers }: VirtualCluster, message: string): never {
  const nodes = servers.map(({ node }) => node).filter(({ status }) => status === 'running')
  const lines = nodes.flatMap((node) => [
    ...missingMembers(node, nodes),
    ...differingValues(node, nodes),
  ])
  assert.fail([message, ...lines.slice(0, maxDifferences)].join('\n'))
}

function* missingMembers(node: Node, nodes: readonly Node[]): Generator<string> {
  if (!node.hasJoined()) yield `${node.name} has not joined`

  const members = node.members()
  for (const other of nodes.filter((candidate) => candidate !== node)) {
    const { status = 'unknown' } = members.find(({ peer }) => peer === other.peer) ?? {}
    if (status !== 'alive') yield `${node.name} takes ${other.name} for ${status}`
  }
}

/** Yields a line for each key on which a node differs from the first node of the cluster. */
function* differingValues(node: Node, [first = node]: readonly Node[]): Generator<string> {
  const [ours, theirs] = [stateOf(node), stateOf(first)]
  for (const id of new Set([...ours.keys(), ...theirs.keys()])) {
    const [ownValue = 'nothing', firstValue = 'nothing'] = [ours.get(id), theirs.get(id)]
    if (ownValue !== firstValue) {
      yield `${node.name} shows ${ownValue} for ${id}, and ${first.name} ${firstValue}`
    }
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
