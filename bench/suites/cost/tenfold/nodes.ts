/** Library nodes in the suite's own process, and the writes that fill them. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Clock, Node, NodeOptions } from 'lampfield'
import type { BuiltLibrary } from '../../../harness/library.ts'
import { daemonClusterKey } from '../../../harness/daemon.ts'
import { range } from '../../../harness/numbers.ts'
import { withTimeout } from '../../../harness/time.ts'
import { inBatches } from './meter.ts'

export const libraryAddress = '10.77.0.251'
/** A time to live that does not run out until `SkippingClock.skip` is called. */
export const ttlMs = 3_600_000
const timeoutMs = 600_000

export const keysOf = (count: number, toKey: (number: number) => string): string[] =>
  range(count).map((index) => toKey(100_000 + ((index * 7919) % count)))

/** The system clock, except that it can skip an hour, which spares the wait for an expiry. */
class SkippingClock implements Clock {
  #skippedMs = 0
  readonly #longTimers = new Set<{ readonly task: () => void; timeout?: NodeJS.Timeout }>()

  wallMs(): number {
    return Date.now() + this.#skippedMs
  }

  now(): number {
    return performance.now() + this.#skippedMs
  }

  after(delayMs: number, task: () => void): () => void {
    if (delayMs <= 0) {
      const immediate = setImmediate(task)
      return () => clearImmediate(immediate)
    }

    const timer = { task, timeout: setTimeout(task, delayMs) }
    if (delayMs > ttlMs / 2) this.#longTimers.add(timer)
    return () => {
      clearTimeout(timer.timeout)
      this.#longTimers.delete(timer)
    }
  }

  /** Moves the time past every expiry, so that all their timers are due at once. */
  skip(): void {
    this.#skippedMs += ttlMs + 1000
    for (const timer of this.#longTimers) {
      clearTimeout(timer.timeout)
      timer.timeout = setTimeout(timer.task, 1)
    }
    this.#longTimers.clear()
  }
}

/** The nodes of one scenario. Disposing of it stops them, and removes their data directories. */
export class Nodes implements AsyncDisposable {
  readonly clock = new SkippingClock()
  readonly #nodes: Node[] = []
  readonly #directory = mkdtempSync(join(tmpdir(), 'lampfield-bench-'))

  constructor(private readonly library: BuiltLibrary) {}

  /** Creates a node with a data directory, unless `options` has `dataDirectory: undefined`. */
  create(name: string, options: NodeOptions = {}): Node {
    const node = this.library.createNode({
      name,
      clock: this.clock,
      channels: ['device_state', 'mwi', 'shared_db'],
      clusterKey: daemonClusterKey,
      dataDirectory: join(this.#directory, name),
      entityId: `02:00:00:00:00:${(0x10 + this.#nodes.length).toString(16)}`,
      listen: [`${libraryAddress}:0`],
      mdns: false,
      ...options,
    })
    this.#nodes.push(node)
    return node
  }

  /** Starts two nodes, and waits until they have joined each other. */
  async startPair(): Promise<[writer: Node, reader: Node]> {
    const writer = this.create('writer')
    await writer.start()
    const reader = this.create('reader', { peers: writer.addresses() })
    await reader.start()
    await Promise.all([writer.settled(), reader.settled()])
    return [writer, reader]
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#nodes.map((node) => node.stop({ handOverMs: 0 })))
    rmSync(this.#directory, { recursive: true })
  }
}

/** Writes each key as the manual advises for many values: with `drain` after each batch. */
export const writeAll = (
  node: Node,
  keys: readonly string[],
  write: (key: string) => Promise<unknown>,
): Promise<void> => inBatches(keys, write, () => node.drain())

/** Waits until each of the nodes has `count` keys in a channel. */
export async function untilKeys(nodes: readonly Node[], channel: string, count: number) {
  const hasCount = (node: Node): boolean =>
    node.channels().some((view) => view.channel === channel && view.keys === count)
  const waits = Promise.all(nodes.map((node) => node.until(hasCount)))
  await withTimeout(timeoutMs, `the wait for ${count} keys of ${channel}`, waits)
}
