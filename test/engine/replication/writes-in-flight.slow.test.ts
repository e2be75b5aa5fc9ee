/**
 * Checks that anti-entropy distinguishes writes that are still in flight from real differences
 * between two servers.
 */
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { SyncResponse } from '../../../src/engine/feed/messages.ts'
import { changeResponses, interruptSync } from '../../support/sync-faults.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

const db = 'shared_db'
const options = { channels: [db], peers: ['server1'] }
/** The interval between a node's periodic anti-entropy syncs. */
const syncIntervalMs = 5000

const bytesReceivedBy = ({ network }: VirtualServer): number => network.stats()['bytes_in']!
const hasOrphan = ({ node }: VirtualServer): boolean => node.snapshot(db).has('orphan/1')

function writeValues({ node }: VirtualServer, first: number, count: number): void {
  for (let number = first; number < first + count; number += 1) {
    void node.set(db, `cidname/0171${5_000_000 + 17 * number}`, `Customer ${number * 7919}`)
  }
}

/**
 * Imports 15,000 values and returns the bytes that each side received. The round trip is only 1 ms,
 * so the nodes treat the link as a LAN whatever its bandwidth.
 */
async function measureImportTraffic(kbitPerSecond: number) {
  const valueCount = 15_000
  const cluster = new FaithfulCluster({ seed: 1 })
  cluster.hub.line(['server2'], { roundTripMs: 1, kbitPerSecond })
  const [office, branch] = await cluster.add(2, options)
  await cluster.pass(3 * syncIntervalMs - 1000)

  for (let first = 0; first < valueCount; first += 500) {
    writeValues(office, first, 500)
    await cluster.pass(5)
    await cluster.letRun(office.node.drain())
  }
  await cluster.pass(2 * syncIntervalMs)

  expect(branch.node.snapshot(db).size).toBe(valueCount)
  return { office: bytesReceivedBy(office), branch: bytesReceivedBy(branch) }
}

/** Applies `change` to the header of every sync response that the server receives. */
function changeHeaders(
  server: VirtualServer,
  change: (header: SyncResponse) => SyncResponse,
): void {
  changeResponses(server, ([header, ...parts]) => [
    SyncResponse.encode(change(SyncResponse.decode(header!))),
    ...parts,
  ])
}

/**
 * Starts an office with a value that the branch lacks. The value's author has left, so no feed
 * carries it and only a Merkle diff can find it. Checksums are stripped from sync responses until
 * `reveal` is called.
 */
async function startWithHiddenDifference() {
  const cluster = new FaithfulCluster({ seed: 1 })
  cluster.hub.line(['server3'], { roundTripMs: 80 })
  const [office, author] = await cluster.add(2, options)
  await author.node.set(db, 'orphan/1', 'x')
  await cluster.waitFor(() => hasOrphan(office))
  await author.stop()

  let isHidden = true
  const [branch] = await cluster.add(1, options)
  for (const server of [office, branch]) {
    changeHeaders(server, (header) => (isHidden ? { ...header, groups: [] } : header))
  }
  await cluster.pass(3 * syncIntervalMs)

  function reveal(): void {
    expect(hasOrphan(branch)).toBe(false)
    isHidden = false
  }
  return { cluster, office: office, branch: branch, reveal }
}

/** Writes `count` values every 20 ms without end, cycling through 1,000 keys. */
function keepWriting(server: VirtualServer, count: number, step = 0): void {
  for (let number = step * count; number < (step + 1) * count; number += 1) {
    void server.node.set(db, `${server.name}/${number % 1000}`, `${number}`)
  }
  server.cluster.clock.after(20, () => keepWriting(server, count, step + 1))
}

describe('an import across a low-bandwidth link', () => {
  test('sends no values back to their author', async () => {
    const narrow = await measureImportTraffic(2000)

    expect(narrow.office / narrow.branch).toBeLessThan(0.01)
  })

  test('takes hardly more bytes than across a fast link', async () => {
    const narrow = await measureImportTraffic(2000)
    const fast = await measureImportTraffic(1_000_000)

    expect(narrow.branch / fast.branch).toBeLessThan(1.05)
  })
})

describe('invariant 1: a real difference is repaired', () => {
  test('by the next periodic sync in an idle cluster', async () => {
    const { cluster, branch, reveal } = await startWithHiddenDifference()

    reveal()
    await cluster.pass(syncIntervalMs + 1000)
    expect(hasOrphan(branch)).toBe(true)
  })

  test('within three periodic syncs while both servers write steadily', async () => {
    const { cluster, office, branch, reveal } = await startWithHiddenDifference()
    keepWriting(office, 2)
    keepWriting(branch, 2)
    await cluster.pass(syncIntervalMs)

    reveal()
    await cluster.pass(3 * syncIntervalMs + 1000)
    expect(hasOrphan(branch)).toBe(true)
  })

  test('within about a minute if no group ever differs in the same way twice', async () => {
    const { cluster, office, branch, reveal } = await startWithHiddenDifference()
    // Randomise the checksums, which is how they look to a peer when thousands of writes are always
    // in flight.
    const randomChecksum = (): number => Math.floor(cluster.random() * 2 ** 32)
    for (const server of [office, branch]) {
      keepWriting(server, 2)
      changeHeaders(server, (header) => ({
        ...header,
        groups: header.groups.map((groupChecksums) => ({
          ...groupChecksums,
          sums: groupChecksums.sums.map(randomChecksum),
        })),
      }))
    }
    await cluster.pass(syncIntervalMs)

    reveal()
    await cluster.pass(13 * syncIntervalMs)
    expect(hasOrphan(branch)).toBe(true)
  })

  test('by the next periodic sync if the first syncs of a new connection were interrupted', async () => {
    const { cluster, office, branch, reveal } = await startWithHiddenDifference()
    keepWriting(office, 4)
    await cluster.pass(syncIntervalMs + 1000)

    for (const server of [office, branch]) interruptSync(server, 0)
    branch.network.disconnect(office.network.peer)
    reveal()
    await cluster.pass(syncIntervalMs)
    expect(hasOrphan(branch)).toBe(true)
  })

  test.for(['office', 'branch'] as const)('at once by a check on the busy %s', async (name) => {
    const sites = await startWithHiddenDifference()
    keepWriting(sites.office, 4)
    await sites.cluster.pass(syncIntervalMs + 1000)

    sites.reveal()
    const checked = sites[name].node.check()
    await sites.cluster.pass(1000)
    expect(hasOrphan(sites.branch)).toBe(true)
    await sites.cluster.letRun(checked)
  })
})
