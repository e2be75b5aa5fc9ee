/**
 * The commands that a worker process runs for a suite. They form the workload, which is the same
 * for every product. A timed write returns the time at which it started, and a wait returns the
 * time at which its condition was met.
 */
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import { products } from '../../products.ts'
import { untilConnected } from '../../products/lampfield.ts'
import type { ParticipantOptions, Publish } from '../../products/product.ts'
import { now } from '../time.ts'
import { Firewall } from './firewall.ts'
import { Observer, prefixes } from './observer.ts'
import { readUsage } from './usage.ts'

/** Number of changes after which a writer yields to the event loop. */
const batchSize = 500
const states = ['INUSE', 'NOT_INUSE', 'RINGING'] as const
const stateOf = (round: number): string => states[round % states.length]!

const observer = new Observer()
const firewall = new Firewall()
let publish: Publish

/** A range of `keys` consecutively numbered keys, starting at number `first`. */
interface KeyRange {
  readonly first: number
  readonly keys: number
}

export type Commands = typeof commands

export const commands = {
  serve: (product: string, options: ParticipantOptions) => products[product]!.serve!(options),

  async join(product: string, options: ParticipantOptions): Promise<number> {
    const startedAt = now()
    publish = await products[product]!.join(options, (key, value) => observer.onValue(key, value))
    return startedAt
  },

  set(key: string, value: string): number {
    const startedAt = now()
    publish(key, value)
    return startedAt
  },

  /**
   * Sets a key `gapMs` after another key, as happens during a phone call. Returns the time of the
   * second write.
   */
  async setSecond(key: string, value: string, gapMs: number): Promise<number> {
    publish('First', value)
    await sleep(gapMs)
    return commands.set(key, value)
  },

  async warmUp(changes: number): Promise<void> {
    for (let change = 0; change < changes; change += 1) {
      publish('Warm', stateOf(change))
      await sleep(4)
    }
  },

  /** Writes a range of keys. Readers wait for them with `untilBurst`. */
  writeBurst({ first, keys }: KeyRange): Promise<number> {
    return inBatches(keys, (key) => publish(`${prefixes.burst}${first + key}`, stateOf(key)))
  },

  /**
   * Sets a range of keys to a value derived from the round number. Readers wait for the keys with
   * `untilRound`.
   */
  writeRound(round: number, { first, keys }: KeyRange): Promise<number> {
    return inBatches(keys, (key) => publish(`${prefixes.round}${first + key}`, stateOf(round)))
  },

  untilValue: (key: string, value: string | undefined) => observer.untilValue(key, value),
  untilBurst: (keys: number) => observer.untilBurst(keys),
  untilRound: (round: number, keys: number) => observer.untilRound(stateOf(round), keys),
  untilConnected,

  startRecording: () => observer.startRecording(),
  stopRecording: () => observer.stopRecording(),

  installFirewall: () => firewall.install(),
  isolate: () => firewall.close(),
  reconnect: () => firewall.open(),

  usage: () => ({ ...readUsage(), ...observer.counts }),

  heapBytes(): number {
    globalThis.gc!()
    return process.memoryUsage().heapUsed
  },
}

async function inBatches(count: number, write: (index: number) => void): Promise<number> {
  const startedAt = now()
  for (let index = 0; index < count; index += 1) {
    write(index)
    if ((index + 1) % batchSize === 0) await setImmediate()
  }
  return startedAt
}
