/**
 * Decodes an import file or a request body in the encoding that its sender names. The library's
 * tables are large, so code that every command loads uses `decodeUnicode` instead.
 */
import { getBOMEncoding, TextDecoder } from '@exodus/bytes/encoding.js'

/**
 * Decodes bytes in the encoding of their byte-order mark, or else in `encoding`. An invalid byte
 * throws a `TypeError` if `fatal` is set, and otherwise becomes U+FFFD.
 */
export const decode = (bytes: Uint8Array, { encoding = 'utf-8', fatal = false } = {}): string =>
  new TextDecoder(getBOMEncoding(bytes) ?? encoding, { fatal }).decode(bytes)
