/**
 * The names that nodes use on the wire: the gossipsub topic, the libp2p protocol IDs and the mDNS
 * service name. Each depends on the cluster name, so that clusters on the same network stay
 * separate.
 */
import { hash } from 'node:crypto'
import { unescape } from 'node:querystring'

export interface Protocols {
  readonly topic: string
  readonly sync: string
  readonly ping: string
  /** The mDNS service name that identifies this cluster. */
  readonly serviceTag: string
}

export function protocolsOf(cluster: string): Protocols {
  const escaped = encodeURIComponent(cluster)
  return {
    topic: `lampfield/${cluster}/2`,
    sync: `/lampfield/${escaped}/question/2`,
    ping: `/lampfield/${escaped}/greeting/1`,
    serviceTag: `_lampfield-${hash('sha1', cluster).slice(0, 8)}._udp.local`,
  }
}

/**
 * Extracts the cluster name from the protocols that a peer supports. Returns undefined if the peer
 * is not a Lampfield node.
 */
export function clusterNameOf(protocols: readonly string[]): string | undefined {
  for (const protocol of protocols) {
    const [, escaped] = /^\/lampfield\/([^/]+)\/question\//.exec(protocol) ?? []
    if (escaped !== undefined) return unescape(escaped)
  }
  return undefined
}
