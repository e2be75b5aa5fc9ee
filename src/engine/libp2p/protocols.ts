/**
 * The names that nodes use on the wire: the gossipsub topic, the libp2p protocol IDs and the mDNS
 * service name. Each depends on the cluster name, so that clusters on the same network stay
 * separate.
 */
import { hash } from 'node:crypto'
import { unescape } from 'node:querystring'
import { nameErrorMessage } from '../model/name.ts'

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

/** Validates a cluster name that another host has sent, before it appears in an alarm. */
export const isClusterName = (name: string): boolean => nameErrorMessage(name, 64) === undefined

/**
 * Extracts the cluster name from the protocols that a peer supports. Returns undefined if the peer
 * is not a Lampfield node.
 */
export function clusterNameOf(protocols: readonly string[]): string | undefined {
  for (const protocol of protocols) {
    const [, escaped] = /^\/lampfield\/([^/]+)\/question\//.exec(protocol) ?? []
    if (escaped === undefined) continue

    const cluster = unescape(escaped)
    if (isClusterName(cluster)) return cluster
  }
  return undefined
}
