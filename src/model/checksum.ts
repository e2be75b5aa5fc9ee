/**
 * A quick hash of 32 bits, for checksums that nodes compare. Its results are part of the protocol.
 */

/** FNV-1a, mixed once more so that its low bits depend on all of the text. */
export function checksumOf(text: string): number {
  let hash = 0x811c9dc5
  for (let index = 0; index < text.length; index += 1) {
    hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193)
  }
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  return (hash ^ (hash >>> 13)) >>> 0
}
