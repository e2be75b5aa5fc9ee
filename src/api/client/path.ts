/**
 * Encodes keys, such as device names, for use in the URL paths of the HTTP API. Shared by the CLI's
 * client and the web UI.
 */

/**
 * Percent-encodes a key for a URL path. Slashes are normally left alone, because Apache responds to
 * `%2F` with 404 by default. They are encoded only in keys such as `a/../b` or `a//b`, which URL
 * parsers and proxies would normalise to a different key.
 */
export function encodeKeyForPath(key: string): string {
  const segments = key.split('/')
  const wouldBeNormalised = segments.some((segment) => ['', '.', '..'].includes(segment))
  return segments.map(encodeURIComponent).join(wouldBeNormalised ? '%2F' : '/')
}
