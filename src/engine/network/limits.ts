/**
 * The main timeouts for connections between nodes, in one table. Most are derived from a
 * connection's measured round-trip time, or from the longest supported round trip while the actual
 * time is unknown.
 */

/** The longest round-trip time at which servers can still connect and stay connected. */
const maxRoundTripMs = 4000
/**
 * Number of round trips before a new connection can carry messages: 1 for TCP, 1 for the cluster
 * key check, and 2 each for libp2p's noise, identify and gossipsub protocols.
 */
export const handshakeRoundTrips = 8

export const limits = {
  /**
   * A server counts as near once it acknowledges a single ping within this time. Load slows down
   * some round trips, but only distance slows down all of them.
   */
  nearRoundTripMs: 5,
  /**
   * How long a dialled address has to accept the TCP connection. The timeout is usually short,
   * because many addresses are unreachable, but allows for TCP's first SYN retransmission after one
   * second.
   */
  responseTimeoutMs: (roundTripMs: number): number => Math.max(1500, 1.5 * roundTripMs),
  maxRoundTripMs,
  /**
   * Timeout for a single exchange, with room for retransmissions. Applies to each step of the
   * cluster key check, and to negotiating a stream's protocol.
   */
  exchangeTimeoutMs: 5 * maxRoundTripMs,
  /**
   * Timeout for an operation that needs several round trips: the connection handshake, libp2p's
   * identify protocol, or receiving one chunk of a sync response.
   */
  stepTimeoutMs: 10 * maxRoundTripMs,
  /**
   * A connection that is still being set up counts as dead once no bytes have arrived on it for
   * this long. The next dial to the peer then closes it.
   */
  unusedTimeoutMs: (handshakeMs: number): number => Math.max(15_000, 3 * handshakeMs),
  /**
   * A sync counts as stalled if no bytes arrive for this long. This node then asks the next
   * neighbour as well.
   */
  syncStallTimeoutMs: (roundTripMs: number | undefined): number =>
    roundTripMs === undefined ? 500 : 2000 + 2 * roundTripMs,
  /**
   * How long a stopping node waits for a neighbour to receive its goodbye. The minimum allows for
   * two TCP retransmissions.
   *
   * In a planned restart, the goodbye asks the neighbour to keep this node's states. Losing
   * it would make them vanish meanwhile. So the node waits longer, enough for a neighbour that is
   * frozen for 2 s, but limits the longer wait to half of the announced restart time (`returnMs`).
   */
  flushTimeoutMs: (roundTripMs: number, returnMs: number): number =>
    Math.min(5000, Math.max(750, Math.min(2500, returnMs / 2)) + 3 * roundTripMs),
  /**
   * If a starting node has found no other node after this time, and is not connecting to one, it
   * assumes that it is the first of its cluster.
   */
  discoveryTimeoutMs: 3000,
} as const
