/** Asterisk and its node recognize each other by their addresses, which NAT must not rewrite. */
import { isIPv4 } from 'node:net'
import type { AsteriskSettings } from '../../../asterisk/settings.ts'
import { probeSourceAddress } from '../inspect/udp.ts'

/** Returns a message if a test packet arrives from another address than it was sent from. */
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
