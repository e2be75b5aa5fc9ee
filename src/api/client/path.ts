/** Writes keys into the paths of routes, for the client and for the page. */

/**
 * Slashes stay as they are, because Apache answers `%2F` with 404 by default. They are encoded only
 * in a key such as `a/../b` or `a//b`, which URL parsers and proxies would turn into another key.
 */
export function encodeKeyForPath(key: string): string {
  const segments = key.split('/')
  const wouldBeNormalised = segments.some((segment) => ['', '.', '..'].includes(segment))
  return segments.map(encodeURIComponent).join(wouldBeNormalised ? '%2F' : '/')
}
