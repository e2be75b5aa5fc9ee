/** Reads the tokens for HTTP. */
import { invalidArgument, LampfieldError } from '../model/error.ts'
import { readSecretFile, stripQuotes } from '../user-io/text-file.ts'

/**
 * 16 characters of base64 are 96 bits, which cannot be guessed. A longer token would not fit into
 * the head of a request.
 */
const tokenPattern = /^[\x21-\x7e]{16,512}$/

/** Where to serve HTTP over TCP. Any host but a loopback address needs one of the token files. */
export interface HttpOptions {
  readonly host: string
  readonly port: number
  /** The file with the token that can read and write. */
  readonly tokenFile?: string | undefined
  /** The file with the token that can only read. */
  readonly readTokenFile?: string | undefined
}

export type AccessLevel = 'read' | 'write'

/** The token for each kind of access. Without any, every program on this machine can write. */
export type Tokens = ReadonlyMap<AccessLevel, string>

export const loopbackPattern = /^(localhost|127(\.\d{1,3}){3}|\[?::1\]?)$/i

export function readTokens(options: HttpOptions): Tokens {
  const tokens = new Map<AccessLevel, string>()
  if (options.tokenFile !== undefined) tokens.set('write', readTokenFile(options.tokenFile))
  if (options.readTokenFile !== undefined) tokens.set('read', readTokenFile(options.readTokenFile))

  if (tokens.size === 0 && !loopbackPattern.test(options.host)) {
    throw invalidArgument(
      `everyone who reaches ${options.host} could change states over HTTP: give a token with --http-token-file, or serve on 127.0.0.1`,
    )
  }
  if (tokens.has('read') && tokens.get('read') === tokens.get('write')) {
    throw new LampfieldError(
      'file-invalid',
      `the read-only token in ${options.readTokenFile} is also the token that can write: generate another one`,
    )
  }
  return tokens
}

/** The token for HTTP in a file that other users cannot read. Throws `file-invalid`. */
export function readTokenFile(file: string): string {
  const unusableFileError = (reason: string): LampfieldError =>
    new LampfieldError('file-invalid', `the token file ${file} ${reason}`)
  const lines = readSecretFile(file, 'the token file')
    .text.split('\n')
    .map(stripQuotes)
    .filter((line) => line !== '')
  // A token can begin like a comment.
  const [token = '', ...extraLines] =
    lines.length === 1 ? lines : lines.filter((line) => !/^[#;]/.test(line))
  if (extraLines.length === 0 && tokenPattern.test(token)) return token
  throw unusableFileError(
    'must have one line of 16 to 512 ASCII characters without spaces: `openssl rand -base64 32` makes such a token',
  )
}
