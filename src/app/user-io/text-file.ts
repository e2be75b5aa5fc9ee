/** Reads text files that users supply, such as the configuration file, within size limits. */
import { closeSync, openSync, readSync, statSync } from 'node:fs'
import { LampfieldError } from '../../engine/model/error.ts'
import { shellQuote } from '../../engine/model/name.ts'
import { decodeUnicode } from '../../engine/model/text.ts'
import { isWindows } from './platform.ts'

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

/** Decodes the bytes of a text file, and converts its line endings to LF. */
export function decodeText(bytes: Uint8Array, decode = decodeUnicode): string {
  const text = decode(bytes)
  if (text.includes('\0')) {
    throw new Error('it is not a text file: check the path, or save it as UTF-8')
  }
  return text.replaceAll(/\r\n?/g, '\n')
}

/**
 * Reads a text file. If it cannot be read, the error message refers to it by `description`, such as
 * "the configuration file". An invalid byte is harmless in a comment, so the caller must check the
 * values that it uses with `hasInvalidByte`.
 */
export function readTextFile(path: string, description: string): string {
  try {
    return decodeText(readWithinLimits(path))
  } catch (cause) {
    throw unreadableFileError(description, cause)
  }
}

/** Reads text from a stream, such as standard input or a large file, within `limits`. */
export async function readTextStream(
  stream: NodeJS.ReadableStream,
  description: string,
  limits: typeof defaultLimits,
  decode: (bytes: Uint8Array) => string,
): Promise<string> {
  try {
    const chunks: Buffer[] = []
    let length = 0
    for await (const chunk of stream) {
      chunks.push(typeof chunk === 'string' ? Buffer.from(chunk) : chunk)
      length += chunks.at(-1)!.length
      if (length > limits.megabytes * 1e6) break
    }

    return decodeText(enforceLimits(limits, Buffer.concat(chunks)), decode)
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
export function readSecretFile(path: string, description: string): string {
  const text = readTextFile(path, `${description} ${path}`)
  // Windows has access control lists instead of modes, and reports every file as open to all.
  if (isWindows() || (statSync(path).mode & 0o007) === 0) return text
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
