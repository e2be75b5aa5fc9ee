/** Releases up to 0.4 kept only the addresses of other servers. */

export function readServersFromRelease04(saved: ReadonlyMap<string, unknown>) {
  const addresses = (saved.get('addresses') ?? []) as readonly string[]
  return addresses.map((address) => ({ entity: '', name: '', peer: '', addresses: [address] }))
}
