/** Whole clusters in one process: real nodes on virtual servers. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import type { Log } from '../cluster/environment.ts'
import type { Identity } from '../cluster/network/identity.ts'
import { createNode, type Node, type StartOptions } from '../cluster/node.ts'
import type { NodeOptions } from '../cluster/options.ts'
import type { Storage } from '../cluster/storage/storage.ts'
import { seededRandom, VirtualClock } from './virtual-clock.ts'
import { VirtualLan } from './virtual-lan.ts'
import { VirtualNetwork } from './virtual-network.ts'

/** The virtual time that a call of a node may take. */
const virtualCallTimeoutMs = 10_000

/** The real time that it gets after that, because virtual time does not wait for real I/O. */
const realIoTimeoutMs = 2000

/**
 * The entity ID of a virtual server by its number, from 1.
 *
 * @example
 * ```ts
 * import { entityIdOf } from 'lampfield/testing'
 *
 * console.log(entityIdOf(1))
 * ```
 */
export const entityIdOf = (number: number): string =>
  `02:00:00:00:${(number >> 8).toString(16).padStart(2, '0')}:${(number & 255).toString(16).padStart(2, '0')}`

/**
 * A cluster in one process and in virtual time: real nodes on a virtual network. Time passes only
 * when the test advances it or awaits `stop` or `drain` of a node, and costs only the work that the
 * nodes do meanwhile: an idle hour of two nodes takes about 3 seconds. Servers are named `server1`,
 * `server2` and so on. The same seed gives the same run.
 *
 * @example
 * ```ts
 * import { VirtualCluster } from 'lampfield/testing'
 *
 * const cluster = new VirtualCluster({ seed: 1 })
 * const [a, b] = await cluster.add(2)
 * await cluster.settle()
 * await a!.node.set('device_state', 'PJSIP/alice', 'INUSE')
 * await cluster.waitFor(() => b!.node.get('device_state', 'PJSIP/alice') === 'INUSE', 1000)
 *
 * cluster.hub.partition(['server1'], ['server2'])
 * await cluster.waitFor(() => b!.node.get('device_state', 'PJSIP/alice') === undefined)
 * ```
 */
export class VirtualCluster {
  readonly clock: VirtualClock = new VirtualClock()
  readonly random: () => number
  /** The network, with its partitions, packet loss and WAN links. */
  readonly hub: VirtualLan
  readonly servers: VirtualServer[] = []
  /** @internal The bugs that nodes have logged, each with its stack. */
  readonly internalErrors: string[] = []

  constructor({ seed }: { readonly seed: number }) {
    this.random = seededRandom(seed)
    this.hub = new VirtualLan(this.clock, this.random)
  }

  /** Adds and starts servers. */
  async add(count: number, options: NodeOptions = {}): Promise<VirtualServer[]> {
    const added = Array.from({ length: count }, (_, index) => {
      const number = this.servers.length + index + 1
      return new VirtualServer(this, `server${number}`, {
        entityId: entityIdOf(number),
        ...options,
      })
    })
    this.servers.push(...added)
    for (const server of added) await server.start()
    return added
  }

  /** Lets time pass. Rejects with an `AssertionError` if a node has logged an internal error. */
  async pass(ms: number): Promise<void> {
    await this.clock.advance(ms)
    if (this.internalErrors.length > 0) assert.fail(this.internalErrors.splice(0)[0])
  }

  /**
   * Lets time pass until the condition holds. If it does not hold within the limit, this rejects
   * with an `AssertionError` that quotes the condition.
   */
  async waitFor(condition: () => boolean, limitMs = 10_000): Promise<void> {
    const elapsedMs = await this.until(condition, limitMs)
    if (elapsedMs === undefined) {
      assert.fail(`this did not hold within ${limitMs} ms of virtual time: ${String(condition)}`)
    }
  }

  /**
   * Measures how long it takes until the condition holds. Returns 0 if it holds already, and
   * undefined if it did not hold within the limit. To assert a condition, use `waitFor`.
   */
  async until(condition: () => boolean, limitMs: number, stepMs = 1): Promise<number | undefined> {
    const startMs = this.clock.now()
    while (!condition()) {
      if (this.clock.now() - startMs >= limitMs) return undefined
      await this.pass(stepMs)
    }
    return this.clock.now() - startMs
  }

  /** Lets time pass until all running nodes see each other alive. Returns the same as `until`. */
  async settle(limitMs = 10_000): Promise<number | undefined> {
    const areSettled = (): boolean => {
      const running = this.servers.filter(({ node }) => node.status === 'running')
      return running.every(({ node }) => node.stats()['members_alive'] === running.length)
    }
    return this.until(areSettled, limitMs, 10)
  }

  /**
   * Lets time pass until a promise of a node is settled. If it is still pending after 10 seconds,
   * and after 2 real seconds for real I/O, this rejects with an `AssertionError`.
   */
  async letRun<Result>(promise: Promise<Result>): Promise<Result> {
    let isSettled = false
    const markSettled = (): void => void (isSettled = true)
    promise.then(markSettled, markSettled)
    await this.until(() => isSettled, virtualCallTimeoutMs)
    return isSettled ? promise : awaitRealIo(promise)
  }
}

async function awaitRealIo<Result>(promise: Promise<Result>): Promise<Result> {
  const abortController = new AbortController()
  const timeout = sleep(realIoTimeoutMs, undefined, { signal: abortController.signal }).then(() =>
    assert.fail(`the promise is still pending after ${virtualCallTimeoutMs} ms of virtual time`),
  )

  try {
    return await Promise.race([promise, timeout])
  } finally {
    abortController.abort()
  }
}

/**
 * Advances the clock while a call is pending, unless the test does so itself. A test that advances
 * the clock never yields to the event loop, so the clock stands still between two turns only if
 * nothing drives it.
 *
 * A node that is killed or suspended cannot finish the call, so the promise resolves without it.
 */
function advanceWhilePending(network: VirtualNetwork, call: Promise<void>): Promise<void> {
  const { clock } = network.lan
  let isPending = true

  const advance = async (): Promise<void> => {
    const endMs = clock.now() + virtualCallTimeoutMs
    while (clock.now() < endMs) {
      const beforeMs = clock.now()
      await setImmediate()
      if (!isPending || !network.runsTimers) return
      if (clock.now() === beforeMs) await clock.advance(1)
    }
    await call
  }

  return Promise.race([call.finally(() => (isPending = false)), advance()])
}

/** `stop` and `drain` wait for other nodes. This lets a test await them without `letRun`. */
function makeAwaitable(node: Node, network: VirtualNetwork): void {
  // Releases before 0.7, which compatibility tests run here, have no `drain`.
  if (typeof node.drain === 'function') {
    const drain = node.drain.bind(node)
    node.drain = () => advanceWhilePending(network, drain())
  }

  const stop = node.stop.bind(node)
  node.stop = (options) => {
    if (network.runsTimers || node.status === 'stopping') {
      return advanceWhilePending(network, stop(options))
    }

    // Without timers, a node would wait for acknowledgements for ever.
    return stop({ handOverMs: 0, ...(typeof options === 'object' ? options : {}) })
  }
}

/** A server of a virtual cluster. Its disk and its clock remain when its node stops or crashes. */
export class VirtualServer {
  /** What the node keeps. Clear it for a lost disk, or copy it to another server. */
  readonly disk = new Map<string, unknown>()
  /** The error of its clock. */
  clockOffsetMs = 0
  /**
   * How long it works between two readings of its clock. With more than 0 it does long work in
   * steps, as a real machine does.
   */
  workMs = 0
  /**
   * Its next node has the key of the last one, as on a virtual machine that was restored from a
   * snapshot with its memory.
   */
  isSetBack = false
  node: Node
  /** @internal */
  network!: VirtualNetwork
  /** @internal Makes its next node. Tests put that of an earlier release here. */
  release: typeof createNode = createNode
  #identity: Identity | undefined

  constructor(
    readonly cluster: VirtualCluster,
    readonly name: string,
    readonly options: NodeOptions,
  ) {
    this.node = this.#createNode()
  }

  /** Starts a new node with what the disk holds. `onCreate` sees it before its first event. */
  async start(options?: StartOptions, onCreate?: (node: Node) => void): Promise<void> {
    this.node = this.#createNode()
    onCreate?.(this.node)
    await this.cluster.letRun(this.node.start(options))
  }

  /** Lets the node leave the cluster. */
  async stop(options?: Parameters<Node['stop']>[0]): Promise<void> {
    await this.cluster.letRun(this.node.stop(options))
  }

  /**
   * Crashes the node like kill -9, or like a power failure: then its connections stay open at the
   * other ends.
   */
  kill({ power = false }: { readonly power?: boolean } = {}): void {
    this.network.kill(power)
  }

  #createNode(): Node {
    const network = new VirtualNetwork(this.cluster.hub, this.name)
    this.network = network
    const node = this.release({
      name: this.name,
      clock: network.clock(this),
      network: () => network,
      storage: async () => this.#createStorage(),
      identity: () =>
        (this.#identity =
          (this.isSetBack ? this.#identity : undefined) ??
          createVirtualIdentity(this.cluster.random)),
      ...this.options,
      log: this.#createLog(),
    })
    makeAwaitable(node, network)
    return node
  }

  #createLog(): Log {
    const { log } = this.options
    return {
      debug: (...args) => log?.debug(...args),
      info: (...args) => log?.info(...args),
      warn: (...args) => log?.warn(...args),
      error: (message, fields) => {
        this.cluster.internalErrors.push(`${this.name}: ${message}\n${String(fields?.['stack'])}`)
        log?.error(message, fields)
      },
    }
  }

  #createStorage(): Storage {
    return {
      read: async () => new Map(structuredClone(this.disk)),
      write: async (name, value) =>
        void (value === undefined
          ? this.disk.delete(name)
          : this.disk.set(name, structuredClone(value))),
      close: async () => {},
    }
  }
}

/** Signatures that are good enough for a test, at a hundredth of the cost of real ones. */
function createVirtualIdentity(random: () => number): Identity {
  const peerId = `peer-${Math.floor(random() * 2 ** 32).toString(36)}`
  const computeSignature = (signer: string, data: Uint8Array): Uint8Array =>
    createHash('md5').update(signer).update(data).digest()
  return {
    peerId,
    key: new Uint8Array(),
    sign: (data) => computeSignature(peerId, data),
    verify: (signer, data, signature) =>
      Buffer.compare(computeSignature(signer, data), signature) === 0,
  }
}
