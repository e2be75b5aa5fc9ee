/**
 * Tracks this node's outgoing connection attempts (dials) while they run, so that the dialler can
 * limit their number and avoid duplicates. Also chooses how long each attempt waits for a response.
 */
import type { Clock } from '../../environment.ts'
import { handshakeRoundTrips, limits } from '../../network/limits.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../telemetry.ts'
import type { Link } from '../liveness/link.ts'
import type { DialAttempts } from './contact.ts'

/** Bounds of the backoff between two attempts to connect. */
export const retryDelayMs = { min: 1000, max: 30_000 } as const

/**
 * Most dial attempts have a short timeout, but every Nth attempt waits long enough for the slowest
 * supported link. N depends on where the target was when it was last connected: across a WAN (far),
 * on the LAN (near), or unknown.
 */
export const longTimeoutEveryNthAttempt = { unknown: 2, far: 4, near: 8 } as const

/**
 * Maximum number of concurrent dials for each source of addresses (`Dial.kind`). More handshakes at
 * once would only slow each other down.
 */
const maxConcurrentDials = 4

/**
 * Round trips allowed for a handshake. Includes two spare ones, because the round-trip time is
 * estimated from a single sample.
 */
const maxHandshakeRoundTrips = handshakeRoundTrips + 2

export interface Dial {
  /**
   * Where the addresses came from: a current member, the `peers` option (`configured`), or the
   * saved list of servers (`remembered`). Each kind has its own limit on concurrent dials, so that
   * dead addresses from elsewhere cannot delay the configured ones, which may be the only way
   * through a NAT.
   */
  readonly kind: 'member' | 'configured' | 'remembered'
  readonly addresses: readonly string[]
  /** The expected peer ID, or undefined to accept any peer. */
  readonly peer: string | undefined
  readonly responseTimeoutMs: number
}

interface DialProgress {
  readonly startedAt: number
  /** How long the dialled address took to respond. Undefined until it responds. */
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

  /**
   * Returns whether the same peer or address is already being dialled. A second dial would create a
   * duplicate connection.
   */
  isInProgress({ addresses, peer }: Dial): boolean {
    return [...this.#inProgress.keys()].some((other) => {
      // Compare peer IDs when both are known, because different peers can share an address, such as
      // the address of Docker's bridge.
      if (peer !== undefined && other.peer !== undefined) return peer === other.peer
      return other.addresses.some((address) => addresses.includes(address))
    })
  }

  /**
   * Returns whether a host at one of the dial's addresses is already opening a connection to this
   * node.
   */
  hasInboundDial({ addresses }: Dial): boolean {
    return addresses.some((address) => this.network.isArriving?.(address))
  }

  /**
   * Returns whether a dial to this bootstrap address has got as far as the handshake. This is
   * inferred from the dial's age. A dial that gets no response is aborted after a timeout, so a
   * dial that is still running well after that timeout must have had a response.
   */
  isInHandshake(seedAddress: string): boolean {
    return this.#dialsOfSeed(seedAddress).some(
      ([{ responseTimeoutMs }, { startedAt }]) =>
        this.clock.now() > startedAt + responseTimeoutMs + retryDelayMs.min,
    )
  }

  /**
   * Returns whether a bootstrap address has responded to a dial and the handshake can still be
   * expected to complete. A handshake is given at least `minMs` from the start of the dial, and
   * more on a slow link.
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

  /**
   * Performs a dial. Resolves with the ID of the connected peer, or undefined if the dial failed.
   */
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

/**
 * Returns how long the next dial attempt waits for the address to respond. Most attempts get a
 * short timeout, because a long attempt delays the next one. Every few attempts, the timeout allows
 * for the slowest supported link.
 */
export function responseTimeoutMsOf(link: Link | undefined, { failures }: DialAttempts): number {
  let longTimeoutPeriod: number = longTimeoutEveryNthAttempt.unknown
  if (link !== undefined) {
    longTimeoutPeriod = link.isNear
      ? longTimeoutEveryNthAttempt.near
      : longTimeoutEveryNthAttempt.far
  }

  const isLong = (failures + 1) % longTimeoutPeriod === 0
  const roundTripMs = isLong ? limits.maxRoundTripMs : (link?.roundTripMs ?? 0)
  return limits.responseTimeoutMs(Math.min(limits.maxRoundTripMs, roundTripMs))
}
