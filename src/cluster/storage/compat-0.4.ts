/**
 * Reads the saved list of other servers from a store written by a release up to 0.4. Those releases
 * saved only each server's addresses, without its name or IDs.
 */

export function readServersFromRelease04(saved: ReadonlyMap<string, unknown>) {
  const addresses = (saved.get('addresses') ?? []) as readonly string[]
  return addresses.map((address) => ({ entity: '', name: '', peer: '', addresses: [address] }))
}
