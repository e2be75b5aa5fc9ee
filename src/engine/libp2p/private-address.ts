/** Recognises the IP addresses that are not routable on the Internet. */
import { BlockList, isIP } from 'node:net'
import { hostOf } from '../network/address.ts'

const familyOf = (host: string): 'ipv4' | 'ipv6' => (isIP(host) === 6 ? 'ipv6' : 'ipv4')

/** Loopback, link-local and private networks. VPNs use 100.64/10 and fc00::/7. */
const privateRanges = [
  '127.0.0.0/8',
  '169.254.0.0/16',
  '10.0.0.0/8',
  '172.16.0.0/12',
  '192.168.0.0/16',
  '100.64.0.0/10',
  '::1/128',
  'fe80::/10',
  'fc00::/7',
]
const privateNetworks = new BlockList()
for (const range of privateRanges) {
  const [base = '', prefixLength] = range.split('/')
  privateNetworks.addSubnet(base, Number(prefixLength), familyOf(base))
}

/** Returns whether a multiaddress has an IP address that is not routable on the Internet. */
export const isPrivateAddress = (address: string): boolean =>
  privateNetworks.check(hostOf(address), familyOf(hostOf(address)))
