/**
 * A participant of any product, in a process of its own. It answers each command of the bench, and
 * notes when it sees a value.
 */
import { subscribe } from 'node:diagnostics_channel'
import { readFileSync } from 'node:fs'
import type { Profiler } from 'node:inspector'
import { Session } from 'node:inspector/promises'
import type { Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Place, Publish } from '../products/product.ts'
import { products } from '../products.ts'

export type Command =
  | { readonly do: 'serve' | 'join'; readonly product: string; readonly place: Place }
  | { readonly do: 'set'; readonly key: string; readonly value: string }
  /** Sets another key first, as a call does. */
  | {
      readonly do: 'second'
      readonly key: string
      readonly value: string
      readonly afterMs: number
    }
  /** Changes one key again and again, with a pause after each change. */
  | {
      readonly do: 'change'
      readonly key: string
      readonly changes: number
      readonly pauseMs: number
    }
  /**
   * Changes the keys `Storm/<first>`, `Storm/<first + 1>` and so on in turn, in batches that leave
   * time for other work.
   */
  | {
      readonly do: 'write'
      readonly changes: number
      readonly keys: number
      readonly first: number
    }
  /**
   * Sets and withdraws the keys `Call/<first>`, `Call/<first + 1>` and so on. Only Lampfield
   * withdraws keys here.
   */
  | { readonly do: 'call'; readonly calls: number; readonly first: number }
  /** Gives the keys `Round/<first>`, `Round/<first + 1>` and so on the value of a round. */
  | { readonly do: 'fill'; readonly round: number; readonly keys: number; readonly first: number }
  /** Answers when exactly so many of the keys that `fill` sets have the value of this round. */
  | { readonly do: 'agree'; readonly round: number; readonly keys: number }
  /** Starts or ends a partition. It needs the argument `--firewall`. */
  | { readonly do: 'plug'; readonly isPlugged: boolean }
  /** Answers when a key has this value. */
  | { readonly do: 'expect'; readonly key: string; readonly value: string | undefined }
  /** Answers when so many keys of storms have been seen. */
  | { readonly do: 'count'; readonly keys: number }
  /** The first one starts the profiler, and the second one answers with the profile. */
  | { readonly do: 'profile' }
  /** Answers with the changes of the keys of `fill` since the last such command. */
  | { readonly do: 'record' }
  | { readonly do: 'usage' | 'heap' }

/** A participant began to show a value, or dropped the key. */
export interface Sighting {
  readonly at: number
  readonly key: string
  readonly value: string | undefined
}

export interface Answer {
  /** When it happened, in milliseconds on a clock that all processes share. */
  readonly at: number
  readonly heapBytes?: number
  readonly cpuMs?: number
  readonly profile?: Profiler.Profile
  readonly sightings?: readonly Sighting[]
  /** What the host has sent, with all headers. */
  readonly sentBytes?: number
  /**
   * How many TCP connections the host has accepted, and how many ends of connections it has now.
   */
  readonly accepted?: number
  readonly connections?: number
  /** How often a value has disappeared, and how often a member was suspected. */
  readonly losses?: number
  readonly suspicions?: number
}

const storm = 'Storm/'
const call = 'Call/'
const filled = 'Round/'
const states = ['INUSE', 'NOT_INUSE', 'RINGING'] as const
const stateOf = (round: number): string => states[round % states.length]!
const now = (): number => Number(process.hrtime.bigint()) / 1e6

let publish: Publish
let profiler: Session | undefined
let sightings: Sighting[] | undefined
const values = new Map<string, { readonly value: string | undefined; readonly at: number }>()
/**
 * Whether a key of a storm has been seen. A byte for each, so that the heap holds only what the
 * product needs.
 */
const known = new Uint8Array(1_000_000)
let knownCount = 0
/** How many of the keys that `fill` sets have each value. */
const showing = new Map<string | undefined, number>()
const counts = { losses: 0, suspicions: 0 }
let waiting: { readonly isMet: () => boolean; readonly resolve: (at: number) => void }[] = []

function seen(key: string, value: string | undefined): void {
  if (key.startsWith(call)) return
  if (key === 'Suspicion') counts.suspicions += 1
  if (value === undefined) counts.losses += 1
  if (key.startsWith(filled)) {
    sightings?.push({ at: now(), key, value })
    const before = values.get(key)?.value
    showing.set(before, (showing.get(before) ?? 0) - 1)
    showing.set(value, (showing.get(value) ?? 0) + 1)
  }
  if (key.startsWith(storm)) {
    const number = Number(key.slice(storm.length))
    if (known[number] === 1) return
    known[number] = 1
    knownCount += 1
  } else if (values.get(key)?.value !== value) values.set(key, { value, at: now() })
  if (!waiting.some(({ isMet }) => isMet())) return
  const met = waiting.filter(({ isMet }) => isMet())
  waiting = waiting.filter((each) => !met.includes(each))
  for (const { resolve } of met) resolve(now())
}

const until = (isMet: () => boolean): Promise<number> =>
  new Promise((resolve) => (isMet() ? resolve(now()) : waiting.push({ isMet, resolve })))

/**
 * All TCP sockets of this process. During a partition each is reset, before it has carried a byte
 * if it is new.
 */
const firewall = { isPlugged: true, sockets: new Set<Socket>() }
const reset = (socket: Socket): void =>
  void socket.on('error', () => {}).destroy(new Error('network partition'))

function onSocket(message: unknown): void {
  const { socket } = message as { socket: Socket }
  firewall.sockets.add(socket.once('close', () => firewall.sockets.delete(socket)))
  // Node.js announces an outgoing socket before it connects, which would undo the reset.
  if (!firewall.isPlugged) process.nextTick(reset, socket)
}

async function run(command: Command): Promise<Partial<Answer>> {
  switch (command.do) {
    case 'serve':
      await products[command.product]!.serve!(command.place)
      return {}
    case 'join': {
      const at = now()
      publish = await products[command.product]!.join(command.place, seen)
      return { at }
    }
    case 'set': {
      const at = now()
      publish(command.key, command.value)
      return { at }
    }
    case 'second': {
      publish('First', command.value)
      await sleep(command.afterMs)
      return run({ ...command, do: 'set' })
    }
    case 'change': {
      for (let change = 0; change < command.changes; change += 1) {
        publish(command.key, stateOf(change))
        await sleep(command.pauseMs)
      }
      return {}
    }
    case 'write': {
      const at = now()
      for (let change = 0; change < command.changes; change += 1) {
        const [round, key] = [Math.floor(change / command.keys), change % command.keys]
        publish(`${storm}${command.first + key}`, stateOf(round + key))
        if (change % 500 === 499) await new Promise((resolve) => setImmediate(resolve))
      }
      return { at }
    }
    case 'call': {
      // Each key lives long enough for the others to see it.
      const atOnce = 200
      for (let first = command.first; first < command.first + command.calls; first += atOnce) {
        for (let number = first; number < first + atOnce; number += 1) {
          publish(`${call}${number}`, 'INUSE')
        }
        await sleep(11)
        for (let number = first; number < first + atOnce; number += 1) {
          publish(`${call}${number}`, '')
        }
      }
      return {}
    }
    case 'fill': {
      const at = now()
      for (let key = 0; key < command.keys; key += 1) {
        publish(`${filled}${command.first + key}`, stateOf(command.round))
        if (key % 500 === 499) await new Promise((resolve) => setImmediate(resolve))
      }
      return { at }
    }
    case 'agree':
      return { at: await until(() => showing.get(stateOf(command.round)) === command.keys) }
    case 'plug':
      firewall.isPlugged = command.isPlugged
      if (!command.isPlugged) firewall.sockets.forEach(reset)
      return {}
    case 'expect': {
      const { key, value } = command
      const at = await until(() => values.get(key)?.value === value)
      return { at: values.get(key)?.at ?? at }
    }
    case 'count':
      return { at: await until(() => knownCount >= command.keys) }
    case 'usage': {
      const { user, system } = process.cpuUsage()
      const cards = readFileSync('/proc/net/dev', 'utf8')
        .split('\n')
        .filter((line) => /eth0|line|lo:/.test(line))
      const sentBytes = cards.reduce(
        (sum, line) => sum + Number(line.split(/[:\s]+/).filter(Boolean)[9]),
        0,
      )
      const tcp = /^Tcp: \d.*/m.exec(readFileSync('/proc/net/snmp', 'utf8'))![0].split(' ')
      return {
        cpuMs: (user + system) / 1000,
        sentBytes,
        accepted: Number(tcp[6]),
        connections: Number(tcp[9]),
        ...counts,
      }
    }
    case 'profile': {
      if (profiler !== undefined) return profiler.post('Profiler.stop')
      profiler = new Session()
      profiler.connect()
      await profiler.post('Profiler.enable')
      await profiler.post('Profiler.start')
      return {}
    }
    case 'record':
      sightings ??= []
      return { sightings: sightings.splice(0) }
    case 'heap': {
      globalThis.gc?.()
      return { heapBytes: process.memoryUsage().heapUsed }
    }
  }
}

if (process.argv.includes('--firewall')) {
  for (const name of ['net.client.socket', 'net.server.socket']) subscribe(name, onSocket)
}
process.on('message', ({ id, command }: { id: number; command: Command }) => {
  void run(command).then(
    (answer) => process.send!({ id, answer: { at: now(), ...answer } }),
    (error: Error) => process.send!({ id, error: `${command.do}: ${error.message}` }),
  )
})
process.on('disconnect', () => process.exit())
process.send!({ id: 0, answer: { at: now() } })
