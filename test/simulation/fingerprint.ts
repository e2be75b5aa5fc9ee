/**
 * Hashes the gossip, sync requests, dials, probes, disk writes, events and readiness of the nodes in
 * a simulated history, with timestamps. A pure refactoring of the engine leaves the hash unchanged.
 */
import { createHash } from 'node:crypto'
import type { Condition } from '../../src/engine/model/condition.ts'
import type { Node } from '../../src/engine/node/node.ts'
import { VirtualServer } from '../../src/testing/virtual-cluster.ts'
import { VirtualNetwork } from '../../src/testing/virtual-network.ts'

const hashedCalls = [
  'publish',
  'request',
  'dial',
  'greet',
  'graft',
  'disconnect',
  'isRefused',
  'isListening',
] as const

/**
 * The event fields that are hashed. Human-readable messages are left out, so they can be reworded.
 */
const hashedEventFields = {
  change: ['channel', 'key', 'before', 'after', 'by'],
  entry: ['channel', 'key', 'entity', 'value', 'time'],
  member: ['entity', 'name', 'from', 'to'],
  alarm: ['kind', 'entity', 'phase'],
} as const

/** The store saves the active alarms together with their messages. */
const withoutMessages = (alarms: unknown): unknown =>
  (alarms as Condition[] | undefined)?.map((alarm) => ({ ...alarm, message: '', remedy: '' }))

export class Fingerprint {
  #hash = createHash('sha1')
  /** The node on each network, and the readiness that was last hashed for it. */
  readonly #nodes = new WeakMap<VirtualNetwork, { node: Node; readiness?: string }>()

  /**
   * Instruments all virtual clusters in this process. `onAction` receives each line that is hashed.
   */
  constructor(readonly onAction: (line: string) => void) {
    for (const call of hashedCalls) this.#watchCall(call)
    this.#watchServers()
    this.#watchClocks()
  }

  /** Returns the hash of all actions since the previous call, and starts a new hash. */
  takeDigest(): string {
    const digest = this.#hash.digest('hex').slice(0, 16)
    this.#hash = createHash('sha1')
    return digest
  }

  #add({ lan, name }: VirtualNetwork, action: string, details: readonly unknown[]): void {
    const formatDetail = (detail: unknown): string =>
      detail instanceof Uint8Array ? Buffer.from(detail).toString('base64') : JSON.stringify(detail)
    const line = `${lan.clock.now()} ${name} ${action} ${details.map(formatDetail).join(' ')}\n`
    this.#hash.update(line)
    this.onAction(line)
  }

  #watchCall(call: (typeof hashedCalls)[number]): void {
    const add = this.#add.bind(this)
    const original: (...args: any[]) => any = VirtualNetwork.prototype[call]
    VirtualNetwork.prototype[call] = function (this: VirtualNetwork, ...args: unknown[]) {
      add(this, call, args)
      return original.apply(this, args)
    }
  }

  #watchClocks(): void {
    const sampleReadiness = this.#sampleReadiness.bind(this)
    const { clock: createClock } = VirtualNetwork.prototype
    VirtualNetwork.prototype.clock = function (machine) {
      // Disable simulated work time. It is charged per clock read, so a refactoring that reads the
      // clock less often would change the hash.
      const clock = createClock.call(this, Object.create(machine, { workMs: { value: 0 } }))
      return {
        ...clock,
        // Readiness has no event. A node updates it from timers, so sample it after each one.
        after: (delayMs, task) =>
          clock.after(delayMs, () => {
            task()
            sampleReadiness(this)
          }),
      }
    }
  }

  #sampleReadiness(network: VirtualNetwork): void {
    const watched = this.#nodes.get(network)
    if (watched?.node.status !== 'running') return

    // The nodes of earlier releases have no `readiness`.
    const { hasJoined, internals }: Partial<Node> = watched.node
    const readiness = internals?.readiness
    const details = [hasJoined, readiness?.isReadable, readiness?.completeness]
    if (details.join() === watched.readiness) return

    watched.readiness = details.join()
    this.#add(network, 'readiness', details)
  }

  #watchServers(): void {
    const nodes = this.#nodes
    const add = this.#add.bind(this)
    const { start } = VirtualServer.prototype
    VirtualServer.prototype.start = function (options, onCreate) {
      this.disk.set = (name, value) => {
        add(this.network, 'write', [name, name === 'alarms' ? withoutMessages(value) : value])
        return Map.prototype.set.call(this.disk, name, value)
      }
      return start.call(this, options, (node) => {
        nodes.set(this.network, { node })
        for (const [name, fields] of Object.entries(hashedEventFields)) {
          node.addEventListener(
            name as keyof typeof hashedEventFields,
            ({ detail }: { detail: any }) => {
              const details = fields.map((field) => detail[field])
              add(this.network, name, details)
            },
          )
        }
        onCreate?.(node)
      })
    }
  }
}
