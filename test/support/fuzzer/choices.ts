/** Seeded random choices, and the odd field values that all protocols of the fuzzer share. */
import { seededRandom } from '../../../src/testing/virtual-clock.ts'

const oddNumbers = [
  '0',
  '-1',
  '00',
  '1.5',
  '1e9',
  '65536',
  '70000',
  '2147483648',
  '9'.repeat(400),
  'NaN',
  '',
]

const oddStrings = [
  '',
  ' ',
  '*',
  '/',
  '../..',
  '%',
  '%00',
  '\0',
  '\u001B[2J',
  '\uD800',
  'Köln ☎',
  '"\\',
  '$&',
  '__proto__',
  'constructor',
  'x'.repeat(513),
  '☎'.repeat(170),
]

const oddJsonValues: readonly unknown[] = [
  null,
  true,
  -1,
  0.5,
  2 ** 53,
  1e308,
  [],
  [[]],
  {},
  { toString: 1 },
  { length: 1e9 },
]

export class Choices {
  readonly #random: () => number

  constructor(seed: number) {
    this.#random = seededRandom(seed)
  }

  /**
   * Returns an independent series. Use it for responses, whose number depends on timing, so that
   * the seed still determines the packets that the fuzzer sends by itself.
   */
  fork(): Choices {
    return new Choices(this.below(2 ** 31))
  }

  chance(probability: number): boolean {
    return this.#random() < probability
  }

  /** Returns a whole number from 0 to `limit - 1`. */
  below(limit: number): number {
    return Math.floor(this.#random() * limit)
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.below(items.length)]!
  }

  /** Returns up to `maxCount` results of `create`. */
  some<Item>(maxCount: number, create: () => Item): Item[] {
    return Array.from({ length: this.below(maxCount + 1) }, create)
  }

  bytes(length: number): Buffer {
    return Buffer.from(Array.from({ length }, () => this.below(256)))
  }

  /**
   * Most fields keep a usual value, because a packet in which everything is odd is rejected by the
   * first check.
   */
  mostly<Value>(usual: Value, odd: readonly Value[]): Value {
    return this.chance(0.8) ? usual : this.pick(odd)
  }

  number(usual: number): string {
    return this.mostly(String(usual), oddNumbers)
  }

  string(...usual: string[]): string {
    return this.mostly(this.pick(usual), oddStrings)
  }

  json(...usual: unknown[]): unknown {
    return this.mostly(this.pick(usual), [...oddJsonValues, ...oddStrings])
  }
}

/** Sends odd input to one port of the daemon. */
export interface PortFuzzer {
  /** Sends one packet or request, without waiting for the response. */
  send(): void
  /** How often the daemon has reacted, which shows that the input gets past its first checks. */
  readonly reactionCount: number
}

/** The daemon may refuse, reset or ignore anything that the fuzzer sends. */
export function ignoreError(): void {}
