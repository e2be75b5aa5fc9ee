/** A participant of any product, in a process of its own. It answers each command of the bench, and notes when it sees a value. */
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Place, Publish } from './products/product.ts'
import { products } from './products.ts'

export type Command =
  | { readonly do: 'serve' | 'join'; readonly product: string; readonly place: Place }
  | { readonly do: 'set'; readonly key: string; readonly value: string }
  /** Changes one key again and again, with a pause after each change. */
  | { readonly do: 'change'; readonly key: string; readonly changes: number; readonly pauseMs: number }
  /** Changes the keys `Storm/<first>`, `Storm/<first + 1>` and so on in turn, in batches that leave time for other work. */
  | { readonly do: 'write'; readonly changes: number; readonly keys: number; readonly first: number }
  /** Sets and withdraws the keys `Call/<first>`, `Call/<first + 1>` and so on. Only Lampfield withdraws keys here. */
  | { readonly do: 'call'; readonly calls: number; readonly first: number }
  /** Answers when a key has this value. */
  | { readonly do: 'expect'; readonly key: string; readonly value: string | undefined }
  /** Answers when so many keys of storms have been seen. */
  | { readonly do: 'count'; readonly keys: number }
  | { readonly do: 'usage' }

export interface Answer {
  /** When it happened, in milliseconds on a clock that all processes share. */
  readonly at: number
  readonly heapBytes?: number
  readonly cpuMs?: number
  /** Everything that the process has written, most of it to sockets. */
  readonly writtenBytes?: number
}

const storm = 'Storm/'
const call = 'Call/'
const states = ['INUSE', 'NOT_INUSE', 'RINGING'] as const
const now = (): number => Number(process.hrtime.bigint()) / 1e6

let publish: Publish
const values = new Map<string, { readonly value: string | undefined; readonly at: number }>()
/** Whether a key of a storm has been seen. A byte for each, so that the heap holds only what the product needs. */
const known = new Uint8Array(1_000_000)
let knownCount = 0
let waiting: { readonly isMet: () => boolean; readonly resolve: (at: number) => void }[] = []

function seen(key: string, value: string | undefined): void {
  if (key.startsWith(call)) return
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
    case 'change': {
      for (let change = 0; change < command.changes; change += 1) {
        publish(command.key, states[change % states.length]!)
        await sleep(command.pauseMs)
      }
      return {}
    }
    case 'write': {
      const at = now()
      for (let change = 0; change < command.changes; change += 1) {
        const [round, key] = [Math.floor(change / command.keys), change % command.keys]
        publish(`${storm}${command.first + key}`, states[(round + key) % states.length]!)
        if (change % 500 === 499) await new Promise((resolve) => setImmediate(resolve))
      }
      return { at }
    }
    case 'call': {
      // Each key lives long enough for the others to see it.
      const atOnce = 200
      for (let first = command.first; first < command.first + command.calls; first += atOnce) {
        for (let number = first; number < first + atOnce; number += 1) publish(`${call}${number}`, 'INUSE')
        await sleep(11)
        for (let number = first; number < first + atOnce; number += 1) publish(`${call}${number}`, '')
      }
      return {}
    }
    case 'expect': {
      const { key, value } = command
      const at = await until(() => values.get(key)?.value === value)
      return { at: values.get(key)?.at ?? at }
    }
    case 'count':
      return { at: await until(() => knownCount >= command.keys) }
    case 'usage': {
      globalThis.gc?.()
      const { user, system } = process.cpuUsage()
      const written = /wchar: (\d+)/.exec(readFileSync('/proc/self/io', 'utf8'))?.[1]
      return { heapBytes: process.memoryUsage().heapUsed, cpuMs: (user + system) / 1000, writtenBytes: Number(written) }
    }
  }
}

process.on('message', ({ id, command }: { id: number; command: Command }) => {
  void run(command).then(
    (answer) => process.send!({ id, answer: { at: now(), ...answer } }),
    (error: Error) => process.send!({ id, error: `${command.do}: ${error.message}` }),
  )
})
process.on('disconnect', () => process.exit())
process.send!({ id: 0, answer: { at: now() } })
