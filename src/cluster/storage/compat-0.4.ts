/**
 * Reads the known servers from stores of releases up to 0.4, which persisted only their addresses.
 */

export function readServersFromRelease04(saved: ReadonlyMap<string, unknown>) {
  const addresses = (saved.get('addresses') ?? []) as readonly string[]
  return addresses.map((address) => ({ entity: '', name: '', peer: '', addresses: [address] }))
}
