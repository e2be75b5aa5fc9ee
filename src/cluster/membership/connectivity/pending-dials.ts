/** The dials that are under way, and how long an attempt waits for its address to respond. */
import type { Clock } from '../../environment.ts'
import { handshakeRoundTrips, limits } from '../../network/limits.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../telemetry.ts'
import type { Link } from '../liveness/link.ts'
import type { DialAttempts } from './contact.ts'

/** The shortest and the longest pause between two attempts to connect. */
export const retryDelayMs = { min: 1000, max: 30_000 } as const

/** One in this many attempts is long enough for the slowest link. */
export const longAttemptPeriod = { unknown: 2, far: 4, near: 8 } as const

/** More simultaneous handshakes of one kind would only slow each other down. */
const maxConcurrentDials = 4

/** A handshake gets two spare round trips, since its estimate comes from a single one. */
const maxHandshakeRoundTrips = handshakeRoundTrips + 2

export interface Dial {
  /** Each kind has its own limit, because behind NAT only the user's addresses lead anywhere. */
  readonly kind: 'member' | 'configured' | 'remembered'
  readonly addresses: readonly string[]
  /** Undefined if any peer may answer. */
  readonly peer: string | undefined
  readonly responseTimeoutMs: number
}

interface DialProgress {
  readonly startedAt: number
  /** How long its address took to respond. Undefined until then. */
  roundTripMs: number | undefined
}

export class PendingDials {
  readonly #inProgress = new Map<Dial, DialProgress>()

  constructor(
    private readonly network: Pick<Network, 'dial' | 'isArriving'>,
    private readonly clock: Clock,
    private readonly telemetry: Telemetry,
  ) {}

  hasRoomFor(kind: Dial['kind']): boolean {
    return (
      [...this.#inProgress.keys()].filter((dial) => dial.kind === kind).length < maxConcurrentDials
    )
  }

  /** Two simultaneous dials of one peer would make two connections. */
  isInProgress({ addresses, peer }: Dial): boolean {
    return [...this.#inProgress.keys()].some((other) => {
      // Different peers can have a common address, such as that of Docker's bridge.
      if (peer !== undefined && other.peer !== undefined) return peer === other.peer
      return other.addresses.some((address) => addresses.includes(address))
    })
  }

  /** Whether the other side has dialled first. */
  hasInboundDial({ addresses }: Dial): boolean {
    return addresses.some((address) => this.network.isArriving?.(address))
  }

  /**
   * A dial of a seed that lasts longer than its address may take to respond is in its handshake.
   */
  isInHandshake(seedAddress: string): boolean {
    return this.#dialsOfSeed(seedAddress).some(
      ([{ responseTimeoutMs }, { startedAt }]) =>
        this.clock.now() > startedAt + responseTimeoutMs + retryDelayMs.min,
    )
  }

  /**
   * Whether a seed has responded, and its handshake can still be expected to complete. A handshake
   * gets `minMs` from the start of its dial, and more on a slow link.
   */
  expectsHandshake(seedAddress: string, minMs: number): boolean {
    return this.#dialsOfSeed(seedAddress).some(
      ([, { startedAt, roundTripMs }]) =>
        roundTripMs !== undefined &&
        this.clock.now() < startedAt + Math.max(minMs, maxHandshakeRoundTrips * roundTripMs),
    )
  }

  #dialsOfSeed(address: string): [Dial, DialProgress][] {
    return [...this.#inProgress].filter(
      ([{ addresses, peer }]) => peer === undefined && addresses.includes(address),
    )
  }

  /** Resolves with the peer that is connected then. */
  async run(dial: Dial, now: number): Promise<string | undefined> {
    const progress: DialProgress = { startedAt: now, roundTripMs: undefined }
    this.#inProgress.set(dial, progress)
    const connectedPeer = await this.network.dial(
      dial.addresses,
      dial.peer,
      dial.responseTimeoutMs,
      () => {
        progress.roundTripMs = this.clock.now() - now
      },
    )
    this.#inProgress.delete(dial)
    this.telemetry.onDial(connectedPeer === undefined ? 'failed' : 'connected')
    return connectedPeer
  }
}

/** Most attempts are short, because a long one delays the next. */
export function responseTimeoutMsOf(link: Link | undefined, { failures }: DialAttempts): number {
  let period: number = longAttemptPeriod.unknown
  if (link !== undefined) period = link.isNear ? longAttemptPeriod.near : longAttemptPeriod.far

  const isLong = (failures + 1) % period === 0
  const roundTripMs = isLong ? limits.maxRoundTripMs : (link?.roundTripMs ?? 0)
  return limits.responseTimeoutMs(Math.min(limits.maxRoundTripMs, roundTripMs))
}
