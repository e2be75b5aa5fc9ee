/** Reads the token for HTTP. */
import { LampfieldError } from '../model/error.ts'
import { readSecretFile, unquoted } from './text-file.ts'

/**
 * 16 characters of base64 are 96 bits, which cannot be guessed. A longer token would not fit into
 * the head of a request.
 */
const tokenPattern = /^[\x21-\x7e]{16,512}$/

/** The token for HTTP in a file that other users cannot read. Throws `file-invalid`. */
export function readTokenFile(file: string): string {
  const unusable = (reason: string): LampfieldError =>
    new LampfieldError('file-invalid', `the token file ${file} ${reason}`)
  const lines = readSecretFile(file, 'the token file')
    .text.split('\n')
    .map(unquoted)
    .filter((line) => line !== '')
  // A token can begin like a comment.
  const [token = '', ...others] =
    lines.length === 1 ? lines : lines.filter((line) => !/^[#;]/.test(line))
  if (others.length === 0 && tokenPattern.test(token)) return token
  throw unusable(
    'must have one line of 16 to 512 ASCII characters without spaces: `openssl rand -base64 32` makes such a token',
  )
}
