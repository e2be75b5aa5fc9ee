/**
 * Reads text files that users supply, such as the configuration file, and normalises their line
 * endings. UTF-8 and UTF-16 are detected, and lines that are not valid UTF-8 are read as
 * Windows-1252. Other encodings can be read only from a stream, and the caller must name them.
 */
import { isAscii, isUtf8 } from 'node:buffer'
import { closeSync, openSync, readSync, statSync } from 'node:fs'
import { TextDecoder } from 'node:util'
import { LampfieldError } from '../model/error.ts'
import { shellQuote } from '../model/name.ts'
import { isWindows } from './platform.ts'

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

/**
 * Size limits that stop a mistyped path from exhausting memory. The limits are far above any real
 * file: a configuration with 100,000 extensions (`hint` lines) occupies about 5 MB.
 */
const defaultLimits = { megabytes: 16, lines: 200_000 }

/** Size of each read, which matches the most that a pipe delivers at once. */
const readChunkBytes = 65_536

const reasonByErrorCode: Readonly<Record<string, string>> = {
  ENOENT: 'there is no such file',
  EACCES: 'this user cannot read it',
  EISDIR: 'it is a directory',
}

/**
 * Reads a text file saved as UTF-8, UTF-16 or Windows-1252. If the file cannot be read, the error
 * message refers to it by `description`, such as "the configuration file".
 */
export function readTextFile(path: string, description: string): TextFile {
  try {
    return decodeText(readWithinLimits(path))
  } catch (cause) {
    throw unreadableFileError(description, cause)
  }
}

/**
 * Reads text from a stream, such as standard input or a large file, and throws if it exceeds
 * `limits`. The encoding is detected unless `encoding` is given.
 */
export async function readTextStream(
  stream: NodeJS.ReadableStream,
  description: string,
  limits: typeof defaultLimits,
  encoding?: string,
): Promise<TextFile> {
  try {
    const chunks: Buffer[] = []
    let length = 0
    for await (const chunk of stream) {
      chunks.push(typeof chunk === 'string' ? Buffer.from(chunk) : chunk)
      length += chunks.at(-1)!.length
      if (length > limits.megabytes * 1e6) break
    }

    const bytes = enforceLimits(limits, Buffer.concat(chunks))
    return encoding === undefined ? decodeText(bytes) : decodeAs(encoding, bytes)
  } catch (cause) {
    throw unreadableFileError(description, cause)
  }
}

function unreadableFileError(description: string, cause: unknown): LampfieldError {
  const { code = '', message } = cause as NodeJS.ErrnoException
  const reason = reasonByErrorCode[code]
  return new LampfieldError(
    'file-invalid',
    `${description} cannot be read: ${reason === undefined ? message : `${reason} (${code})`}`,
    { cause },
  )
}

/**
 * Reads a file that contains a secret, and throws if the file is accessible to all users. Access
 * for the file's group is allowed, because a secret that is mounted into a container may need it.
 */
export function readSecretFile(path: string, description: string): TextFile {
  const file = readTextFile(path, `${description} ${path}`)
  // Windows has access control lists instead of modes, and reports every file as open to all.
  if (isWindows() || (statSync(path).mode & 0o007) === 0) return file
  throw new LampfieldError(
    'file-invalid',
    `other users can read ${description} ${path}: run chmod 600 ${shellQuote(path)}, or mount it with mode 0440`,
  )
}

/**
 * Reads a file in chunks, and throws if it exceeds the default limits. The size cannot be checked
 * in advance, because the path may be a device or a pipe.
 */
function readWithinLimits(path: string): Uint8Array {
  const chunks: Buffer[] = []
  const buffer = Buffer.alloc(readChunkBytes)
  const descriptor = openSync(path, 'r')
  try {
    let length = 0
    while (length <= defaultLimits.megabytes * 1e6) {
      const bytesRead = readSync(descriptor, buffer)
      if (bytesRead === 0) break

      chunks.push(Buffer.from(buffer.subarray(0, bytesRead)))
      length += bytesRead
    }
  } finally {
    closeSync(descriptor)
  }
  return enforceLimits(defaultLimits, Buffer.concat(chunks))
}

function enforceLimits({ megabytes, lines }: typeof defaultLimits, bytes: Buffer): Uint8Array {
  if (bytes.length > megabytes * 1e6) {
    throw new Error(`it has more than ${megabytes} MB: check the path`)
  }

  const countLineEnds = (lineEndByte: number): number => {
    let count = 0
    for (
      let offset = bytes.indexOf(lineEndByte);
      offset >= 0 && count <= lines;
      offset = bytes.indexOf(lineEndByte, offset + 1)
    ) {
      count += 1
    }
    return count
  }
  if (Math.max(countLineEnds(0x0a), countLineEnds(0x0d)) > lines) {
    throw new Error(`it has more than ${lines.toLocaleString('en')} lines: check the path`)
  }
  return bytes
}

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
  if (text.includes('\0')) throw new Error('it is not a text file: check the path')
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
function decodeAs(encoding: string, bytes: Uint8Array): TextFile {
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
