/**
 * Tracks this node's dials while they run, so that the dialler can limit their number and avoid
 * duplicates. Also chooses how long each dial waits for a response.
 */
import type { Clock } from '../../environment.ts'
import { handshakeRoundTrips, limits } from '../../network/limits.ts'
import type { Network } from '../../network/network.ts'
import type { Telemetry } from '../../telemetry.ts'
import type { Link } from '../liveness/link.ts'
import type { DialAttempts } from './contact.ts'

/** Bounds of the backoff between two attempts to connect. */
export const retryDelayMs = { min: 1000, max: 30_000 } as const

/** Returns the backoff of an address after this many attempts in a row have failed. */
export const retryDelayMsAfter = (failures: number): number =>
  Math.min(retryDelayMs.max, retryDelayMs.min * 1.2 ** failures)

/**
 * Most dials have a short timeout, but every Nth dial waits long enough for the slowest supported
 * link. N depends on whether the target was near or far when it was last connected, if that is
 * known.
 */
export const longTimeoutEveryNthAttempt = { unknown: 2, far: 4, near: 8 } as const

/**
 * Maximum number of concurrent dials of each `Dial.kind`. More handshakes at once would only slow
 * each other down.
 */
const maxConcurrentDials = 4

/**
 * Round trips allowed for a handshake. Includes two spare ones, because the round-trip time is
 * estimated from a single sample.
 */
const maxHandshakeRoundTrips = handshakeRoundTrips + 2

export interface Dial {
  /**
   * What is dialled: a member, a member whose last dial failed (`member-retry`), or a seed of the
   * given kind. Each kind has its own limit on concurrent dials, so that dead addresses cannot
   * delay a new member, or the configured seeds, which may be the only way through a NAT.
   */
  readonly kind: 'member' | 'member-retry' | 'configured' | 'remembered' | 'observed'
  readonly addresses: readonly string[]
  /** The expected peer ID, or undefined to accept any peer. */
  readonly peer: string | undefined
  readonly responseTimeoutMs: number
}

export type DialResult =
  | { readonly kind: 'connected'; readonly peer: string }
  | { readonly kind: 'failed' }
  /** The dial made way for a newer one, so it says nothing about its addresses. */
  | { readonly kind: 'aborted' }

interface DialProgress {
  readonly startedAt: number
  readonly abortController: AbortController
  /** Resolves when the network has finished the dial. */
  finished: Promise<unknown> | undefined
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
  isInProgress(dial: Dial): boolean {
    return [...this.#inProgress.keys()].some((other) => overlap(dial, other))
  }

  /** Returns whether a running dial that includes this address has had a response. */
  hasResponseFrom(address: string): boolean {
    return [...this.#inProgress].some(
      ([{ addresses }, { roundTripMs }]) =>
        roundTripMs !== undefined && addresses.includes(address),
    )
  }

  /**
   * Makes way for `dial`, by aborting the overlapping dials that have been waiting for a response
   * since before `startedBefore`. TCP may not retransmit their SYN for several seconds.
   */
  async abortUnanswered(dial: Dial, startedBefore: number): Promise<void> {
    const unanswered = [...this.#inProgress].filter(
      ([other, { startedAt, roundTripMs }]) =>
        overlap(dial, other) && roundTripMs === undefined && startedAt < startedBefore,
    )
    for (const [, { abortController }] of unanswered) abortController.abort()
    await Promise.all(unanswered.map(async ([, { finished }]) => finished))
  }

  /**
   * Returns whether a host at one of the dial's addresses is already opening a connection to this
   * node.
   */
  hasInboundDial({ addresses }: Dial): boolean {
    return addresses.some((address) => this.network.isArriving?.(address))
  }

  /**
   * Returns whether a dial to this seed has got as far as the handshake. This is inferred from the
   * dial's age. A dial that gets no response is aborted after a timeout, so a dial that is still
   * running well after that timeout must have had a response.
   */
  isInHandshake(seedAddress: string): boolean {
    return this.#dialsOfSeed(seedAddress).some(
      ([{ responseTimeoutMs }, { startedAt }]) =>
        this.clock.now() > startedAt + responseTimeoutMs + retryDelayMs.min,
    )
  }

  /**
   * Returns whether a seed has responded to a dial and the handshake can still be expected to
   * complete. A handshake is given at least `minMs` from the start of the dial, and more on a slow
   * link.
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

  async run(dial: Dial, now: number): Promise<DialResult> {
    const abortController = new AbortController()
    const { signal } = abortController
    const progress: DialProgress = {
      startedAt: now,
      abortController,
      finished: undefined,
      roundTripMs: undefined,
    }
    const onResponse = (): void => {
      progress.roundTripMs = this.clock.now() - now
    }

    this.#inProgress.set(dial, progress)
    const { addresses, responseTimeoutMs } = dial
    const dialled = this.network.dial(addresses, dial.peer, responseTimeoutMs, onResponse, signal)
    progress.finished = dialled
    const peer = await dialled
    this.#inProgress.delete(dial)

    this.telemetry.onDial(peer === undefined ? 'failed' : 'connected')
    if (peer !== undefined) return { kind: 'connected', peer }
    return { kind: signal.aborted ? 'aborted' : 'failed' }
  }
}

/** Returns whether two dials may lead to the same node. */
function overlap(a: Dial, b: Dial): boolean {
  // Compare peer IDs when both are known, because different peers can share an address, such as the
  // address of Docker's bridge.
  if (a.peer !== undefined && b.peer !== undefined) return a.peer === b.peer
  return a.addresses.some((address) => b.addresses.includes(address))
}

/**
 * Returns how long the next dial waits for a response. Most dials get a short timeout, because a
 * long dial delays the next one. See `longTimeoutEveryNthAttempt` for the others.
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
