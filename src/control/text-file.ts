/** Reads files that people edit, in the encodings in which editors save them. */
import { isAscii, isUtf8 } from 'node:buffer'
import { closeSync, openSync, readSync, statSync } from 'node:fs'
import { TextDecoder } from 'node:util'
import { LampfieldError } from '../model/error.ts'

/** A file that people edit. */
export interface TextFile {
  /** Without byte-order mark, and with a line feed after each line. */
  readonly text: string
  /**
   * The numbers of lines that are not UTF-8, from 1. They were read as Windows-1252, which also
   * reads Latin-1.
   */
  readonly legacyLines: ReadonlySet<number>
  /** Whether it was read in an encoding that the user named, although it is valid UTF-8. */
  readonly overridesUtf8?: boolean
}

/**
 * Far above what people write: 100,000 hints take some 5 MB. A wrong path must not fill the memory.
 */
const limits = { megabytes: 16, lines: 200_000 }

/** A pipe delivers at most this much in one read. */
const readBytes = 65_536

const reasons: Readonly<Record<string, string>> = {
  ENOENT: 'there is no such file',
  EACCES: 'this user cannot read it',
  EISDIR: 'it is a directory',
}

/**
 * Reads a file as editors on any system save it: in UTF-8, UTF-16 or an old code page. Its error
 * says `what` cannot be read.
 */
export function readTextFile(path: string, what: string): TextFile {
  try {
    return decodeText(readLimited(path))
  } catch (cause) {
    throw unreadable(what, cause)
  }
}

/** Reads standard input or a large file within `max`. Without `encoding`, it detects one. */
export async function readTextStream(
  stream: NodeJS.ReadableStream,
  what: string,
  max: typeof limits,
  encoding?: string,
): Promise<TextFile> {
  try {
    const parts: Buffer[] = []
    let length = 0
    for await (const part of stream) {
      parts.push(typeof part === 'string' ? Buffer.from(part) : part)
      length += parts.at(-1)!.length
      if (length > max.megabytes * 1e6) break
    }

    const bytes = within(max, Buffer.concat(parts))
    return encoding === undefined ? decodeText(bytes) : decodeAs(encoding, bytes)
  } catch (cause) {
    throw unreadable(what, cause)
  }
}

function unreadable(what: string, cause: unknown): LampfieldError {
  const { code = '', message } = cause as NodeJS.ErrnoException
  const reason = reasons[code]
  return new LampfieldError(
    'file-invalid',
    `${what} cannot be read: ${reason === undefined ? message : `${reason} (${code})`}`,
    { cause },
  )
}

/**
 * Reads a file with a secret. Its group may read it, as in a secret that is mounted into a
 * container.
 */
export function readSecretFile(path: string, what: string): TextFile {
  const file = readTextFile(path, `${what} ${path}`)
  if ((statSync(path).mode & 0o007) === 0) return file
  throw new LampfieldError(
    'file-invalid',
    `other users can read ${what} ${path}: run chmod 600 ${path}, or mount it with mode 0440`,
  )
}

/** The size of a device or a pipe is known only by reading it. */
function readLimited(path: string): Uint8Array {
  const parts: Buffer[] = []
  const buffer = Buffer.alloc(readBytes)
  const descriptor = openSync(path, 'r')
  try {
    let length = 0
    while (length <= limits.megabytes * 1e6) {
      const count = readSync(descriptor, buffer)
      if (count === 0) break

      parts.push(Buffer.from(buffer.subarray(0, count)))
      length += count
    }
  } finally {
    closeSync(descriptor)
  }
  return within(limits, Buffer.concat(parts))
}

function within({ megabytes, lines }: typeof limits, read: Buffer): Uint8Array {
  if (read.length > megabytes * 1e6) {
    throw new Error(`it has more than ${megabytes} MB: check the path`)
  }

  const countOf = (end: number): number => {
    let count = 0
    for (let at = read.indexOf(end); at >= 0 && count <= lines; at = read.indexOf(end, at + 1)) {
      count += 1
    }
    return count
  }
  if (Math.max(countOf(0x0a), countOf(0x0d)) > lines) {
    throw new Error(`it has more than ${lines.toLocaleString('en')} lines: check the path`)
  }
  return read
}

/**
 * Every text that was saved with a byte-order mark names its encoding. Without one, an ASCII
 * character in UTF-16 has a zero byte.
 */
function encodingOf([first, second]: Uint8Array): string {
  if (first === 0xff && second === 0xfe) return 'utf-16le'
  if (first === 0xfe && second === 0xff) return 'utf-16be'

  if (first !== 0 && second === 0) return 'utf-16le'
  if (first === 0 && second !== 0) return 'utf-16be'
  return 'utf-8'
}

export function decodeText(bytes: Uint8Array): TextFile {
  const encoding = encodingOf(bytes)
  const legacyLines = new Set<number>()
  let text = new TextDecoder(encoding).decode(bytes)
  if (text.includes('\0')) throw new Error('it is not a text file: check the path')
  // Text that was pasted into an old file can differ from it, so each line is read for itself.
  if (encoding === 'utf-8' && text.includes('\ufffd')) {
    const lines = Buffer.from(bytes).toString('latin1').replaceAll(/\r\n?/g, '\n').split('\n')
    text = lines
      .map((line, index) =>
        decodeLine(Buffer.from(line, 'latin1'), () => legacyLines.add(index + 1)),
      )
      .join('\n')
  }
  return { text: text.replaceAll(/\r\n?/g, '\n'), legacyLines }
}

/** Reads all lines in one encoding, unless the file begins with the signature of another one. */
function decodeAs(encoding: string, bytes: Uint8Array): TextFile {
  const hasUtf8Mark = Buffer.from(bytes.subarray(0, 3)).toString() === '\ufeff'
  const isUtf16 = encodingOf(bytes) !== 'utf-8'
  const decoder = decoderOf(encoding)
  if (hasUtf8Mark || isUtf16) return decodeText(bytes)

  // `decodeLine` gives the reason for `stream`.
  const decoded = decoder.decode(bytes, { stream: true }) + decoder.decode()
  const text = decoded.replaceAll(/\r\n?/g, '\n')
  const wrong = text.split('\n').findIndex((line) => line.includes('\ufffd'))
  if (wrong >= 0) {
    throw new Error(`line ${wrong + 1} is not ${decoder.encoding}: choose another encoding`)
  }

  const overridesUtf8 = decoder.encoding !== 'utf-8' && isUtf8(bytes) && !isAscii(bytes)
  return { text, legacyLines: new Set(), overridesUtf8 }
}

/** How iconv, Python and Windows spell encodings, and the labels that `TextDecoder` knows. */
const spellings: readonly (readonly [spelling: RegExp, label: string])[] = [
  [/^(?:iso)?latin([1-69])$/, 'l$1'],
  [/^(?:iso)?8859(\d+)$/, 'iso-8859-$1'],
  [/^(?:windows|win|cp)?(125\d|874)$/, 'windows-$1'],
  [/^utf(8|16[lb]e|16)(?:sig|bom)?$/, 'utf-$1'],
  [/^(koi8|euc)([a-z]+)$/, '$1-$2'],
  [/^macroman$/, 'macintosh'],
]

function decoderOf(encoding: string): TextDecoder {
  const compact = encoding.toLowerCase().replaceAll(/[\s_-]/g, '')
  const known = spellings.find(([spelling]) => spelling.test(compact))
  try {
    return new TextDecoder(known === undefined ? encoding : compact.replace(...known))
  } catch (cause) {
    const remedy =
      'use one such as windows-1250 or iso-8859-2, or convert the file with "iconv -f ENCODING -t utf-8"'
    throw new Error(`the encoding "${encoding}" is not supported: ${remedy}`, { cause })
  }
}

function decodeLine(bytes: Uint8Array, onLegacy: () => void): string {
  if (isUtf8(bytes)) return new TextDecoder().decode(bytes)

  onLegacy()
  // Without `stream`, Node.js 20 takes this encoding for Latin-1, which lacks the euro sign and
  // typographic quotation marks.
  return new TextDecoder('windows-1252').decode(bytes, { stream: true })
}

/** The text between quotation marks, if nothing stands outside them. */
export function unquoted(text: string): string {
  const [, ...inner] =
    /^(?:"([^"]*)"|'([^']*)'|[“”„]([^“”„]*)[“”]|[‘’‚]([^‘’‚]*)[‘’])$/.exec(text.trim()) ?? []
  return (inner.find((part) => part !== undefined) ?? text).trim()
}
