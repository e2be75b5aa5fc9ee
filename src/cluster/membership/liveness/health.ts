/** The facts from which the failure detector derives its verdict on one member. */
import type { Link } from './link.ts'

/** How evidence of a member reaches this node. */
export type EvidencePath =
  | { readonly kind: 'connected'; readonly link: Link }
  /** The member's own connection brought the last evidence, and has closed. */
  | { readonly kind: 'disconnected' }
  /** This neighbour brought the newest evidence, or the first accusation. */
  | { readonly kind: 'relayed'; readonly relay: Health }
  | { readonly kind: 'unknown' }

/**
 * An open question whether the member lives: a ping, a closed connection, or the suspicion of
 * another node. Evidence from `openedAt` or later answers it.
 */
export interface Probe {
  /** On the machine's clock. */
  readonly openedAt: number
  suspectAt: number
  /** The peers that miss the member on their own connections. */
  readonly accusers: Set<string>
  /** Whether its host refuses connections. */
  isRefused: boolean
  /**
   * When this node had recovered from its first stall during the probe. The member can have
   * returned meanwhile, and needs a new connection.
   */
  recoveredAt: number | undefined
}

/** Why the silence of a relayed member is not yet its own. */
export type DeferralReason = 'relay-restarts' | 'relay-has-not-answered' | 'outage-beyond-relay'

/** `until` is when the verdict changes, unless a new fact comes first. */
export type Verdict =
  | { readonly status: 'alive'; readonly reason: 'heard'; readonly until: number }
  | {
      readonly status: 'suspect'
      readonly reason: 'restarts' | 'may-refute' | DeferralReason
      readonly until: number
    }
  | { readonly status: 'dead'; readonly reason: 'did-not-return' | 'crashed' | 'silent' }

/** The only status that is told, and not derived. */
export interface Departure {
  readonly status: 'left'
  readonly reason: 'said-goodbye' | 'forgotten'
}

/** No heartbeat of the member has arrived yet. */
interface UnheardVerdict {
  readonly status: 'unheard'
  readonly reason: 'unheard'
}

export type HealthVerdict = Verdict | Departure | UnheardVerdict
export type HealthStatus = HealthVerdict['status']

/** Times are those of `Uptime`, unless their comment names the machine's clock. */
export class Health {
  verdict: HealthVerdict = { status: 'unheard', reason: 'unheard' }
  /** When its status changed, on the machine's clock. */
  statusChangedAt: number

  /** The number of its newest heartbeat. */
  heartbeat = 0
  /** The number of the newest heartbeat that it has sent to all nodes. */
  publishedHeartbeat = 0
  /** The interval of its heartbeats. */
  heartbeatIntervalMs = 0

  /** The date of its first evidence of life, on the machine's clock. */
  firstSeenAt: number
  /** The date of its newest evidence, on the machine's clock. */
  lastSeenAt: number = Number.NEGATIVE_INFINITY
  /** The date of its newest evidence. */
  lastEvidenceAt: number = Number.NEGATIVE_INFINITY

  path: EvidencePath = { kind: 'unknown' }
  /** What its present or last connection has shown. Undefined if it was never connected. */
  link: Link | undefined
  probe: Probe | undefined
  /** The member has stopped for a planned restart, and will be back by this time. */
  restartDeadline: number | undefined
  /** When the last sync that it has answered began. */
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

  /** Whether its own connection brought the last evidence. */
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

/** The reducer uses only the entries of live members. */
export const isLive = ({ status }: WithStatus): boolean =>
  status === 'alive' || status === 'suspect'

export const isDeadOrLeft = ({ status }: WithStatus): boolean =>
  status === 'dead' || status === 'left'
