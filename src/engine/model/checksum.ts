/**
 * A fast 32-bit hash for the checksums that two nodes compare to find out whether they have the
 * same data. Its output is part of the wire protocol, so the algorithm must not change.
 */

/** Computes FNV-1a with a final mixing step, so that the low bits depend on the whole input. */
export function checksumOf(text: string): number {
  let hash = 0x811c9dc5
  for (let index = 0; index < text.length; index += 1) {
    hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193)
  }
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  return (hash ^ (hash >>> 13)) >>> 0
}
