import { execFileSync } from 'node:child_process'
import { Daemon } from '../../harness/daemon.ts'
import { importLibrary } from '../../harness/library.ts'
import { NamespaceHost } from '../../harness/namespace-host.ts'
import { maxEntries, type Experiment } from '../../harness/experiment.ts'
import { measureConnections, measureDepartures } from './tenfold/ageing.ts'
import { measureDaemon } from './tenfold/daemon.ts'
import { addHeapRow, measureHeap, readHeapAfterVisits, visit } from './tenfold/heap.ts'
import { measureLastingValues, measureMembers, measureStates } from './tenfold/library.ts'
import { compareSizes } from './tenfold/meter.ts'
import { libraryAddress, Nodes } from './tenfold/nodes.ts'

/** The largest number of nodes that a cluster supports, according to the manual. */
const maxNodes = 200

export const tenfold: Experiment = {
  title:
    'The processor time of the main thread for a tenth of each size and for all of it, the longest stall at the full size, and the memory and idle CPU of a daemon',
  network: 'namespaces',

  async run(bench) {
    // The library nodes run in this process, and reach the daemons through the bridge.
    execFileSync('ip', ['link', 'set', 'lo', 'up'])
    execFileSync('ip', ['address', 'add', `${libraryAddress}/24`, 'dev', 'switch'])
    const library = await importLibrary(bench.lampfield)
    const createNodes = (): Nodes => new Nodes(library)

    // Only one daemon runs at a time, because two would find each other by mDNS. A daemon lists a
    // visitor for a minute after it has left, so the rows of the library fill that time.
    const [visitedHost, listingHost, heapHost, dialledHost, leftHost] = NamespaceHost.createMany(5)
    const visitorHeaps: number[] = []
    {
      await using daemon = await Daemon.start(bench, visitedHost!)
      await visit(daemon, createNodes, maxNodes / 10)
      await compareSizes(bench, maxEntries, (meter) => measureStates(meter, createNodes()))
      await compareSizes(bench, maxNodes, (meter) => measureMembers(meter, library))
      visitorHeaps.push(await readHeapAfterVisits(daemon))

      await visit(daemon, createNodes, maxNodes - maxNodes / 10)
      await compareSizes(bench, maxEntries, (meter) => measureLastingValues(meter, createNodes()))
      visitorHeaps.push(await readHeapAfterVisits(daemon))
    }

    await measureDaemon(bench, createNodes, listingHost!)
    addHeapRow(bench, '200 temporary nodes', visitorHeaps)
    await measureHeap(bench, createNodes(), heapHost!)
    await measureConnections(bench, dialledHost!, createNodes)
    await measureDepartures(bench, leftHost!, createNodes, library.entityIdOf)
  },
}
