/** Helpers for text that people write by hand. */

/** Returns the encoding of bytes that begin with a UTF-16 byte-order mark. */
export const utf16EncodingOf = (bytes: Uint8Array): string | undefined =>
  ({ '255,254': 'utf-16le', '254,255': 'utf-16be' })[bytes.subarray(0, 2).join()]

/**
 * Decodes UTF-8, or UTF-16 with a byte-order mark, as Windows PowerShell saves it. An invalid byte
 * becomes U+FFFD.
 */
export const decodeUnicode = (bytes: Uint8Array): string =>
  new TextDecoder(utf16EncodingOf(bytes)).decode(bytes)

/** Whether decoded text has lost a byte that was invalid in its encoding. */
export const hasInvalidByte = (text: string): boolean => text.includes('\ufffd')

/** Trims `text`, and removes a pair of straight or typographic quotation marks that encloses it. */
export function stripQuotes(text: string): string {
  const [, ...groups] =
    /^(?:"([^"]*)"|'([^']*)'|[“”„]([^“”„]*)[“”]|[‘’‚]([^‘’‚]*)[‘’])$/.exec(text.trim()) ?? []
  return (groups.find((group) => group !== undefined) ?? text).trim()
}
