/**
 * Hashes everything that the nodes of a simulated history do: messages, dials, disk writes and
 * events, with timestamps. A pure refactoring of the engine leaves the hash unchanged.
 */
import { createHash } from 'node:crypto'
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

export class Fingerprint {
  #hash = createHash('sha1')

  /**
   * Instruments all virtual clusters in this process. `onAction` receives each line that is hashed.
   */
  constructor(readonly onAction: (line: string) => void) {
    for (const call of hashedCalls) this.#watchCall(call)
    this.#watchServers()

    // Disable simulated work time. It is charged per clock read, so a refactoring that reads the
    // clock less often would change the hash.
    const { clock } = VirtualNetwork.prototype
    VirtualNetwork.prototype.clock = function (machine) {
      return clock.call(this, Object.create(machine, { workMs: { value: 0 } }))
    }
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

  #watchServers(): void {
    const add = this.#add.bind(this)
    const { start } = VirtualServer.prototype
    VirtualServer.prototype.start = function (options, onCreate) {
      this.disk.set = (name, value) => {
        add(this.network, 'write', [name, value])
        return Map.prototype.set.call(this.disk, name, value)
      }
      return start.call(this, options, (node) => {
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
