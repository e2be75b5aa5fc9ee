/** The request timeout that the CLI's client and the web UI share. */

/**
 * Timeout for requests that make the daemon wait for other servers, which can take up to a minute.
 * Examples are `lampfield check`, and listing shared values before the node has joined its cluster.
 */
export const clusterRequestTimeoutMs = 65_000
