/**
 * Decodes text as people and their editors write it, and normalises its line endings. UTF-8 and
 * UTF-16 are detected, and lines that are not valid UTF-8 are read as Windows-1252.
 */
import { isAscii, isUtf8 } from 'node:buffer'
import { TextDecoder } from 'node:util'

/** The decoded contents of a hand-edited text file. */
export interface TextFile {
  /** The contents, without a byte-order mark and with all line endings normalised to LF. */
  readonly text: string
  /**
   * Line numbers, starting at 1, of the lines that are not valid UTF-8. They were decoded as
   * Windows-1252, which also covers Latin-1.
   */
  readonly nonUtf8Lines: ReadonlySet<number>
  /**
   * Whether the file is valid UTF-8 with non-ASCII characters, but was decoded in another encoding
   * at the user's request.
   */
  readonly overridesUtf8?: boolean
}

/** Thrown by `decodeText` for bytes that are not text. */
export class BinaryDataError extends Error {}

/**
 * Detects UTF-16 from a byte-order mark, or else from the zero byte that an ASCII character has in
 * UTF-16. Anything else is assumed to be UTF-8.
 */
function detectEncoding([first, second]: Uint8Array): string {
  if (first === 0xff && second === 0xfe) return 'utf-16le'
  if (first === 0xfe && second === 0xff) return 'utf-16be'

  if (first !== 0 && second === 0) return 'utf-16le'
  if (first === 0 && second !== 0) return 'utf-16be'
  return 'utf-8'
}

export function decodeText(bytes: Uint8Array): TextFile {
  const encoding = detectEncoding(bytes)
  const nonUtf8Lines = new Set<number>()
  let text = new TextDecoder(encoding).decode(bytes)
  if (text.includes('\0')) throw new BinaryDataError('it is not a text file: check the path')
  // A replacement character suggests that the file is not valid UTF-8. Decode each line separately,
  // because text pasted into an old file may have a different encoding from the rest.
  if (encoding === 'utf-8' && text.includes('\ufffd')) {
    const lines = Buffer.from(bytes).toString('latin1').replaceAll(/\r\n?/g, '\n').split('\n')
    text = lines
      .map((line, index) =>
        decodeLine(Buffer.from(line, 'latin1'), () => nonUtf8Lines.add(index + 1)),
      )
      .join('\n')
  }
  return { text: text.replaceAll(/\r\n?/g, '\n'), nonUtf8Lines }
}

/** Decodes a file in the given encoding, unless its first bytes identify it as UTF-8 or UTF-16. */
export function decodeAs(encoding: string, bytes: Uint8Array): TextFile {
  const hasUtf8Mark = Buffer.from(bytes.subarray(0, 3)).toString() === '\ufeff'
  const isUtf16 = detectEncoding(bytes) !== 'utf-8'
  const decoder = createDecoder(encoding)
  if (hasUtf8Mark || isUtf16) return decodeText(bytes)

  // Workaround: without `stream`, Node.js 20 decodes Windows-1252 as Latin-1 (see `decodeLine`).
  const decoded = decoder.decode(bytes, { stream: true }) + decoder.decode()
  const text = decoded.replaceAll(/\r\n?/g, '\n')
  const invalidLineIndex = text.split('\n').findIndex((line) => line.includes('\ufffd'))
  if (invalidLineIndex >= 0) {
    throw new Error(
      `line ${invalidLineIndex + 1} is not ${decoder.encoding}: choose another encoding`,
    )
  }

  const overridesUtf8 = decoder.encoding !== 'utf-8' && isUtf8(bytes) && !isAscii(bytes)
  return { text, nonUtf8Lines: new Set(), overridesUtf8 }
}

/** Maps the encoding names used by iconv, Python and Windows to labels that `TextDecoder` knows. */
const encodingAliases: readonly (readonly [spelling: RegExp, label: string])[] = [
  [/^(?:iso)?latin([1-69])$/, 'l$1'],
  [/^(?:iso)?8859(\d+)$/, 'iso-8859-$1'],
  [/^(?:windows|win|cp)?(125\d|874)$/, 'windows-$1'],
  [/^utf(8|16[lb]e|16)(?:sig|bom)?$/, 'utf-$1'],
  [/^(koi8|euc)([a-z]+)$/, '$1-$2'],
  [/^macroman$/, 'macintosh'],
]

function createDecoder(encoding: string): TextDecoder {
  const compactName = encoding.toLowerCase().replaceAll(/[\s_-]/g, '')
  const alias = encodingAliases.find(([spelling]) => spelling.test(compactName))
  try {
    return new TextDecoder(alias === undefined ? encoding : compactName.replace(...alias))
  } catch (cause) {
    const remedy =
      'use one such as windows-1250 or iso-8859-2, or convert the file with "iconv -f ENCODING -t utf-8"'
    throw new Error(`the encoding "${encoding}" is not supported: ${remedy}`, { cause })
  }
}

function decodeLine(bytes: Uint8Array, onLegacyEncoding: () => void): string {
  if (isUtf8(bytes)) return new TextDecoder().decode(bytes)

  onLegacyEncoding()
  // Workaround: without `stream`, Node.js 20 decodes this encoding as Latin-1, which lacks the euro
  // sign and typographic quotation marks.
  return new TextDecoder('windows-1252').decode(bytes, { stream: true })
}

/** Trims `text`, and removes a pair of straight or typographic quotation marks that encloses it. */
export function stripQuotes(text: string): string {
  const [, ...groups] =
    /^(?:"([^"]*)"|'([^']*)'|[“”„]([^“”„]*)[“”]|[‘’‚]([^‘’‚]*)[‘’])$/.exec(text.trim()) ?? []
  return (groups.find((group) => group !== undefined) ?? text).trim()
}
