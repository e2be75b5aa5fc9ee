/** Generates, reads and validates the access tokens for the HTTP API. */
import { randomBytes } from 'node:crypto'
import { statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { LampfieldError, messageOf } from '../../engine/model/error.ts'
import { readSecretFile } from '../user-io/text-file.ts'
import { stripQuotes } from '../../engine/model/text.ts'

/**
 * A valid token has 16 to 512 printable ASCII characters, without spaces. At the minimum, a random
 * base64 token has 96 bits, too many to guess. At the maximum, a token still fits into the request
 * headers.
 */
const tokenPattern = /^[\x21-\x7e]{16,512}$/

/** Settings for serving HTTP over TCP. */
export interface HttpOptions {
  readonly host: string
  readonly port: number
  /**
   * Path of the file with the token that grants read and write access. Without it, the server
   * generates a token in its data directory.
   */
  readonly tokenFile?: string | undefined
  /** Path of the file with the token that grants read-only access. */
  readonly readTokenFile?: string | undefined
}

export type AccessLevel = 'read' | 'write'

/** The token for each access level. */
export type Tokens = ReadonlyMap<AccessLevel, string>

export const generatedTokenFileIn = (dataDirectory: string): string =>
  join(dataDirectory, 'http.token')

/** Writes a random token to a file, unless the file already holds one. */
export function generateTokenFile(file: string): void {
  try {
    // A crash or a full disk can leave the file empty.
    if ((statSync(file, { throwIfNoEntry: false })?.size ?? 0) > 0) return
    writeFileSync(file, `${randomBytes(24).toString('hex')}\n`, { mode: 0o600, flush: true })
  } catch (cause) {
    throw new LampfieldError(
      'file-invalid',
      `the token file ${file} cannot be written: ${messageOf(cause)}`,
      { cause },
    )
  }
}

/** Adds a token to the URL of a web UI, so that a browser does not ask for it. */
export function loginUrlOf(webUiUrl: string, token: string): string {
  const url = new URL(webUiUrl)
  url.username = 'lampfield'
  url.password = encodeURIComponent(token)
  return url.href
}

export function readTokens(options: HttpOptions): Tokens {
  const tokens = new Map<AccessLevel, string>()
  if (options.tokenFile !== undefined) tokens.set('write', readTokenFile(options.tokenFile))
  if (options.readTokenFile !== undefined) tokens.set('read', readTokenFile(options.readTokenFile))

  if (tokens.has('read') && tokens.get('read') === tokens.get('write')) {
    throw new LampfieldError(
      'file-invalid',
      `the read-only token in ${options.readTokenFile} is also the token that can write: generate another one`,
    )
  }
  return tokens
}

/**
 * Reads an HTTP token from a file. Throws `file-invalid` if the file holds no valid token, or if
 * users other than its owner and group have access to it.
 */
export function readTokenFile(file: string): string {
  const unusableFileError = (reason: string): LampfieldError =>
    new LampfieldError('file-invalid', `the token file ${file} ${reason}`)
  const lines = readSecretFile(file, 'the token file')
    .split('\n')
    .map(stripQuotes)
    .filter((line) => line !== '')
  // Skip comment lines only if the file has several lines, because a token itself may start with
  // `#` or `;`.
  const [token = '', ...extraLines] =
    lines.length === 1 ? lines : lines.filter((line) => !/^[#;]/.test(line))
  if (extraLines.length === 0 && tokenPattern.test(token)) return token
  throw unusableFileError(
    'must have one line of 16 to 512 ASCII characters without spaces: `openssl rand -hex 32` makes such a token',
  )
}
