/**
 * The workload, which is the same for every product. A command that writes returns the time at
 * which it began, and one that waits returns the time at which its condition was met.
 */
import type { Profiler } from 'node:inspector'
import { Session } from 'node:inspector/promises'
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import { products } from '../../products.ts'
import { untilConnected } from '../../products/lampfield.ts'
import type { ParticipantOptions, Publish } from '../../products/product.ts'
import { range } from '../numbers.ts'
import { now } from '../time.ts'
import { Firewall } from './firewall.ts'
import { Observer, prefixes } from './observer.ts'
import { readUsage } from './usage.ts'

/** A writer returns to the event loop after this many changes. */
const batchSize = 500
const states = ['INUSE', 'NOT_INUSE', 'RINGING'] as const
const stateOf = (round: number): string => states[round % states.length]!

const observer = new Observer()
const firewall = new Firewall()
const profiler = new Session()
let publish: Publish

/** Consecutive numbered keys. */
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

  /** Sets another key first, as a phone call does. */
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

  /** Changes the keys in turn, by default each one once. `untilBurst` waits for them. */
  writeBurst({ first, keys }: KeyRange, changes = keys): Promise<number> {
    return inBatches(changes, (change) => {
      const key = change % keys
      const pass = Math.floor(change / keys)
      publish(`${prefixes.burst}${first + key}`, stateOf(pass + key))
    })
  },

  /** Gives the keys the value of a round. `untilRound` waits for them. */
  writeRound(round: number, { first, keys }: KeyRange): Promise<number> {
    return inBatches(keys, (key) => publish(`${prefixes.round}${first + key}`, stateOf(round)))
  },

  /** Sets the keys, and deletes each once it has been sent. Only Lampfield supports it. */
  async writeTransient({ first, keys }: KeyRange): Promise<void> {
    const keysPerBatch = 200
    for (let next = first; next < first + keys; next += keysPerBatch) {
      const batch = range(keysPerBatch).map((index) => `${prefixes.transient}${next + index}`)
      for (const key of batch) publish(key, 'INUSE')
      await sleep(11)
      for (const key of batch) publish(key, '')
    }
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

  async startProfiler(): Promise<void> {
    profiler.connect()
    await profiler.post('Profiler.enable')
    await profiler.post('Profiler.start')
  },

  async stopProfiler(): Promise<Profiler.Profile> {
    const { profile } = await profiler.post('Profiler.stop')
    return profile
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
