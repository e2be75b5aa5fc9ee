/**
 * Encodes and decodes the invitation that `lampfield invite` prints: a single line with everything
 * that a server needs to join a cluster, in a format that survives email and chat.
 */
import { hash } from 'node:crypto'
import { invalidArgument } from '../../../engine/model/error.ts'

export interface Invitation {
  readonly cluster: string
  /** The cluster keys. There is more than one only during a key rotation. */
  readonly keys: readonly Uint8Array[]
  /** Addresses of cluster members, as they are written after `peer =` in lampfield.conf. */
  readonly peers: readonly string[]
  /** The cluster's `latest` setting: the name patterns of the devices that are switches. */
  readonly latest: readonly string[]
}

const keyBytes = 32
/**
 * Matches the output of `encodeInvitation`. An invitation is hexadecimal, so that no program
 * mistakes part of it for markup or a command-line flag.
 */
const invitationPattern = /lampfield\.(\d+)\.([0-9a-f]+)\.([0-9a-f]{8})/
const checksumOf = (content: string): string => hash('sha256', content).slice(0, 8)

/**
 * Removes the characters that mail programs and terminals insert when they wrap, indent or quote a
 * line.
 */
const stripWrapping = (text: string): string =>
  text.replaceAll(/[\s\p{Cf}>|=\\\0]/gu, '').toLowerCase()

/**
 * Encodes an invitation as `lampfield.1.CONTENT.CHECKSUM`. The hexadecimal content consists of one
 * byte for the number of keys, then the keys, then the other fields as JSON.
 */
export function encodeInvitation({ cluster, keys, peers, latest }: Invitation): string {
  const content = Buffer.concat([
    Uint8Array.of(keys.length),
    ...keys,
    Buffer.from(JSON.stringify([cluster, peers, latest])),
  ]).toString('hex')
  return `lampfield.1.${content}.${checksumOf(content)}`
}

/**
 * Whether the text contains an invitation all the way to its checksum. The checksum is not
 * verified.
 */
export const containsInvitation = (text: string): boolean =>
  invitationPattern.test(stripWrapping(text))

/**
 * Finds and decodes the invitation in a text. Error messages never quote the text, because it
 * contains the cluster key.
 */
export function decodeInvitation(text: string): Invitation {
  const [, format, content = '', checksum] = invitationPattern.exec(stripWrapping(text)) ?? []
  const remedy =
    'nothing was changed. Copy the whole line that "lampfield invite" prints on a server of the cluster'
  if (!stripWrapping(text).includes('lampfield.')) {
    throw invalidArgument(`this is not an invitation, and ${remedy}`)
  }
  const damagedError = invalidArgument(`the invitation is damaged or incomplete, and ${remedy}`)
  if (checksum !== checksumOf(content)) throw damagedError
  if (format !== '1') {
    throw invalidArgument(
      'the invitation is from a newer Lampfield, and nothing was changed. Upgrade this server first',
    )
  }
  const bytes = Buffer.from(content, 'hex')
  const keys = Array.from(
    { length: bytes[0] ?? 0 },
    (_, index) => new Uint8Array(bytes.subarray(1 + index * keyBytes).subarray(0, keyBytes)),
  )
  try {
    const [cluster, peers, latest] = JSON.parse(
      bytes.subarray(1 + keys.length * keyBytes).toString(),
    ) as [string, string[], string[]]
    // Reject control characters such as line breaks, because each value is written into one line of
    // the configuration file.
    const isSingleLineString = (value: unknown): boolean =>
      typeof value === 'string' && /^[^\p{Cc}]+$/u.test(value)
    if (
      keys.length > 0 &&
      [cluster, ...peers, ...latest].every(isSingleLineString) &&
      [peers, latest].every(Array.isArray)
    ) {
      return { cluster, keys, peers, latest }
    }
  } catch (error) {
    // Swallow errors from malformed content, because their messages could quote part of the secret
    // invitation. A generic error is thrown below instead.
    if (!(error instanceof SyntaxError || error instanceof TypeError)) throw error
  }
  throw damagedError
}
