/** The dials that are under way, and how long an attempt waits for its address to respond. */
import type { Clock } from '../../environment.ts'
import { handshakeTrips, limits } from '../../network/limits.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../telemetry.ts'
import type { Link } from '../liveness/link.ts'
import type { Attempts } from './contact.ts'

/** The shortest and the longest pause between two attempts to connect. */
export const pauseMs = { min: 1000, max: 30_000 } as const

/** One in this many attempts is long enough for the slowest link. */
export const attemptsPerLong = { unknown: 2, far: 4, near: 8 } as const

/** More simultaneous handshakes of one kind would only slow each other down. */
const dialsMax = 4

/** A handshake gets two spare round trips, since its estimate comes from a single one. */
const handshakeTripsMax = handshakeTrips + 2

export interface Dial {
  /** Each kind has its own limit, because behind NAT only the user's addresses lead anywhere. */
  readonly kind: 'member' | 'configured' | 'remembered'
  readonly addresses: readonly string[]
  /** Undefined if any peer may answer. */
  readonly peer: string | undefined
  readonly responseMs: number
}

interface Progress {
  readonly beganAt: number
  /** How long its address took to respond. Undefined until then. */
  roundTripMs: number | undefined
}

export class Dials {
  readonly #underWay = new Map<Dial, Progress>()

  constructor(
    private readonly network: Pick<Network, 'dial' | 'isArriving'>,
    private readonly clock: Clock,
    private readonly telemetry: Telemetry,
  ) {}

  hasRoomFor(kind: Dial['kind']): boolean {
    return [...this.#underWay.keys()].filter((dial) => dial.kind === kind).length < dialsMax
  }

  /** Two simultaneous dials of one peer would make two connections. */
  isUnderWay({ addresses, peer }: Dial): boolean {
    return [...this.#underWay.keys()].some((other) => {
      // Different peers can have a common address, such as that of Docker's bridge.
      if (peer !== undefined && other.peer !== undefined) return peer === other.peer
      return other.addresses.some((address) => addresses.includes(address))
    })
  }

  /** Whether the other side has dialled first. */
  isArriving({ addresses }: Dial): boolean {
    return addresses.some((address) => this.network.isArriving?.(address))
  }

  /**
   * A dial of a seed that lasts longer than its address may take to respond is in its handshake.
   */
  isInHandshake(seedAddress: string): boolean {
    return this.#ofSeed(seedAddress).some(
      ([{ responseMs }, { beganAt }]) => this.clock.now() > beganAt + responseMs + pauseMs.min,
    )
  }

  /**
   * Whether a seed has responded, and its handshake can still be expected to complete. A handshake
   * gets `minMs` from the start of its dial, and more on a slow link.
   */
  expectsHandshake(seedAddress: string, minMs: number): boolean {
    return this.#ofSeed(seedAddress).some(
      ([, { beganAt, roundTripMs }]) =>
        roundTripMs !== undefined &&
        this.clock.now() < beganAt + Math.max(minMs, handshakeTripsMax * roundTripMs),
    )
  }

  #ofSeed(address: string): [Dial, Progress][] {
    return [...this.#underWay].filter(
      ([{ addresses, peer }]) => peer === undefined && addresses.includes(address),
    )
  }

  /** Resolves with the peer that is connected then. */
  async run(dial: Dial, now: number): Promise<string | undefined> {
    const progress: Progress = { beganAt: now, roundTripMs: undefined }
    this.#underWay.set(dial, progress)
    const connected = await this.network.dial(dial.addresses, dial.peer, dial.responseMs, () => {
      progress.roundTripMs = this.clock.now() - now
    })
    this.#underWay.delete(dial)
    this.telemetry.onDial(connected === undefined ? 'failed' : 'connected')
    return connected
  }
}

/** Most attempts are short, because a long one delays the next. */
export function responseMsOf(link: Link | undefined, { failures }: Attempts): number {
  let period: number = attemptsPerLong.unknown
  if (link !== undefined) period = link.isNear ? attemptsPerLong.near : attemptsPerLong.far

  const isLong = (failures + 1) % period === 0
  const roundTripMs = isLong ? limits.slowestMs : (link?.roundTripMs ?? 0)
  return limits.responseMs(Math.min(limits.slowestMs, roundTripMs))
}
