/**
 * Detects NAT on the loopback interface. Asterisk and the Lampfield node on the same machine
 * identify each other by source address, so a masquerading rule that rewrites the address stops
 * them from exchanging states.
 */
import { isIPv4 } from 'node:net'
import type { AsteriskSettings } from '../../../../pbx/bridge/settings.ts'
import { probeSourceAddress } from '../inspect/udp.ts'

/**
 * Sends a test packet from the node's address to Asterisk's, and returns a message if it arrives
 * with a different source address.
 */
export async function checkLoopback({ sipListen, asterisk }: AsteriskSettings): Promise<string[]> {
  if (!isIPv4(sipListen.host) || !isIPv4(asterisk.host)) return []

  const source = await probeSourceAddress(sipListen.host, asterisk.host)
  if (source === undefined || source === sipListen.host) return []
  return [
    `Packets from the node at ${sipListen.host} arrive from another address, ${source}: ` +
      'the masquerading (source NAT) rule must exclude the interface lo, ' +
      'with "! -o lo" in iptables or "oifname != lo" in nftables.',
  ]
}
