/** The names on the wire. Nodes of another cluster share neither messages, syncs nor discovery. */
import { hash } from 'node:crypto'
import { unescape } from 'node:querystring'

export interface Protocols {
  readonly topic: string
  readonly sync: string
  readonly ping: string
  /** The name of the service in mDNS. */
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

/** The cluster of a peer that supports these protocols. Undefined if it is no Lampfield. */
export function clusterNameOf(protocols: readonly string[]): string | undefined {
  for (const protocol of protocols) {
    const [, escaped] = /^\/lampfield\/([^/]+)\/question\//.exec(protocol) ?? []
    if (escaped !== undefined) return unescape(escaped)
  }
  return undefined
}
