/** The per-member state from which the failure detector derives its verdict. */
import type { Link } from './link.ts'

/** The route by which evidence that a member is alive reaches this node. */
export type EvidencePath =
  | { readonly kind: 'connected'; readonly link: Link }
  /** The latest evidence came over a direct connection to the member, which has since closed. */
  | { readonly kind: 'disconnected' }
  /**
   * The neighbour `relay` delivered the latest evidence, or the first accusation against the
   * member.
   */
  | { readonly kind: 'relayed'; readonly relay: Health }
  | { readonly kind: 'unknown' }

/**
 * An unresolved check of whether a member is alive. A ping, a closed connection or another node's
 * suspicion opens a probe. Any evidence of life dated `openedAt` or later closes it.
 */
export interface Probe {
  /** When the probe was opened, in machine time (which does not pause during stalls). */
  readonly openedAt: number
  suspectAt: number
  /** IDs of the peers whose own connection to the member is silent or closed. */
  readonly accusers: Set<string>
  /** Whether the member's host refuses connections to its port. */
  isRefused: boolean
  /**
   * End of the recovery period after this process's first stall during the probe. The member is not
   * declared dead of silence before then, because it may have returned during the stall and needs
   * time to reconnect.
   */
  recoveredAt: number | undefined
}

/**
 * Reasons to delay declaring a relayed member dead, because its relay or a WAN link may be causing
 * the silence.
 */
export type DeferralReason = 'relay-restarts' | 'relay-has-not-answered' | 'outage-beyond-relay'

/**
 * The failure detector's conclusion about a member. `until` is when the verdict will change unless
 * new evidence arrives first.
 */
export type Verdict =
  | { readonly status: 'alive'; readonly reason: 'heard'; readonly until: number }
  | {
      readonly status: 'suspect'
      readonly reason: 'restarts' | 'may-refute' | DeferralReason
      readonly until: number
    }
  | { readonly status: 'dead'; readonly reason: 'did-not-return' | 'crashed' | 'silent' }

/** A member's announced departure. All other statuses are inferred by the failure detector. */
export interface Departure {
  readonly status: 'left'
  readonly reason: 'said-goodbye' | 'forgotten'
}

/** The initial state of a member, before its first heartbeat has arrived. */
interface UnheardVerdict {
  readonly status: 'unheard'
  readonly reason: 'unheard'
}

export type HealthVerdict = Verdict | Departure | UnheardVerdict
export type HealthStatus = HealthVerdict['status']

/**
 * Everything that the failure detector knows about one member. Times are on the `DetectorClock`,
 * which pauses while this process is stalled, unless a field is marked as machine time.
 */
export class Health {
  verdict: HealthVerdict = { status: 'unheard', reason: 'unheard' }
  /** When the member's status last changed, in machine time. */
  statusChangedAt: number

  /** Sequence number of the member's newest known heartbeat. */
  heartbeat = 0
  /**
   * Sequence number of the member's newest heartbeat that arrived by gossip, and so was sent to all
   * nodes.
   */
  publishedHeartbeat = 0
  /** The heartbeat interval that the member has announced. */
  heartbeatIntervalMs = 0

  /** Time of the first evidence that the member is alive, in machine time. */
  firstSeenAt: number
  /** Time of the newest evidence that the member is alive, in machine time. */
  lastSeenAt: number = Number.NEGATIVE_INFINITY
  /** Time of the newest evidence that the member is alive, on the detector's clock. */
  lastEvidenceAt: number = Number.NEGATIVE_INFINITY

  path: EvidencePath = { kind: 'unknown' }
  /**
   * Measurements from the current or last connection to the member. Undefined if it was never
   * connected.
   */
  link: Link | undefined
  probe: Probe | undefined
  /**
   * The time by which the member has promised to be back. Set only after it has announced a planned
   * restart.
   */
  restartDeadline: number | undefined
  /** Start time of the last sync that the member responded to. */
  lastSyncStartedAt: number = Number.NEGATIVE_INFINITY

  constructor(
    readonly peer: string,
    listedAt: number,
  ) {
    this.statusChangedAt = listedAt
    this.firstSeenAt = listedAt
  }

  get status(): HealthStatus {
    return this.verdict.status
  }

  get isConnected(): boolean {
    return this.path.kind === 'connected'
  }

  /**
   * Whether the latest evidence came over a direct connection to the member, rather than through a
   * relay.
   */
  get isDirect(): boolean {
    return this.path.kind === 'connected' || this.path.kind === 'disconnected'
  }

  get isAccused(): boolean {
    return this.probe !== undefined && this.probe.accusers.size > 0
  }
}

interface WithStatus {
  readonly status: HealthStatus
}

/**
 * Returns whether a member is alive or suspect. Only the entries of live members contribute to the
 * cluster state.
 */
export const isLive = ({ status }: WithStatus): boolean =>
  status === 'alive' || status === 'suspect'

export const isDeadOrLeft = ({ status }: WithStatus): boolean =>
  status === 'dead' || status === 'left'
