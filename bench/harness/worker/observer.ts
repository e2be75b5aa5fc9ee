/**
 * Records which values reach a worker's product instance and when, so that commands can wait for
 * them.
 */
import { now } from '../time.ts'

/** Key prefixes that identify the workload to which a numbered key belongs. */
export const prefixes = { burst: 'Burst/', round: 'Round/' } as const

/** A change seen by one participant. `value` is undefined if the key was dropped. */
export interface Observation {
  readonly at: number
  readonly key: string
  readonly value: string | undefined
}

interface Waiter {
  isMet(): boolean
  resolve(at: number): void
}

export class Observer {
  readonly counts = { droppedStates: 0, suspicions: 0 }

  readonly #latest = new Map<string, Observation>()
  /**
   * One flag for each key that a burst can write, set once that key has arrived. The array has a
   * fixed size, so that this bookkeeping does not distort measurements of the product's heap.
   */
  readonly #isBurstKeySeen = new Uint8Array(1_000_000)
  #burstKeys = 0
  readonly #roundKeysByValue = new Map<string | undefined, number>()
  readonly #waiters = new Set<Waiter>()
  #recording: Observation[] | undefined

  onValue(key: string, value: string | undefined): void {
    if (key === 'Suspicion') this.counts.suspicions += 1
    if (value === undefined) this.counts.droppedStates += 1

    if (key.startsWith(prefixes.burst)) this.#countBurstKey(key)
    else this.#store({ at: now(), key, value })

    for (const waiter of this.#waiters) {
      if (!waiter.isMet()) continue
      this.#waiters.delete(waiter)
      waiter.resolve(now())
    }
  }

  /**
   * Waits until a key has the given value. Resolves with the time at which the value arrived, which
   * may be before the call.
   */
  async untilValue(key: string, value: string | undefined): Promise<number> {
    const metAt = await this.#until(() => this.#latest.get(key)?.value === value)
    return this.#latest.get(key)?.at ?? metAt
  }

  /** Waits until at least `keys` distinct keys written by `writeBurst` have arrived. */
  untilBurst(keys: number): Promise<number> {
    return this.#until(() => this.#burstKeys >= keys)
  }

  /** Waits until exactly `keys` of the keys written by `writeRound` have this value. */
  untilRound(value: string, keys: number): Promise<number> {
    return this.#until(() => this.#roundKeysByValue.get(value) === keys)
  }

  /**
   * Starts recording every change to the keys written by `writeRound`. Other keys are not recorded.
   */
  startRecording(): void {
    this.#recording = []
  }

  stopRecording(): Observation[] {
    const observations = this.#recording ?? []
    this.#recording = undefined
    return observations
  }

  #countBurstKey(key: string): void {
    const number = Number(key.slice(prefixes.burst.length))
    if (this.#isBurstKeySeen[number] === 1) return

    this.#isBurstKeySeen[number] = 1
    this.#burstKeys += 1
  }

  #store(observation: Observation): void {
    const { key, value } = observation
    const before = this.#latest.get(key)?.value
    if (value === before) return

    this.#latest.set(key, observation)
    if (!key.startsWith(prefixes.round)) return

    const counts = this.#roundKeysByValue
    counts.set(before, (counts.get(before) ?? 0) - 1)
    counts.set(value, (counts.get(value) ?? 0) + 1)
    this.#recording?.push(observation)
  }

  #until(isMet: () => boolean): Promise<number> {
    if (isMet()) return Promise.resolve(now())
    return new Promise((resolve) => this.#waiters.add({ isMet, resolve }))
  }
}
