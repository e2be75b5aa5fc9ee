/**
 * The line that `lampfield invite` prints: all that a server needs to join a cluster, in a form
 * that survives mail and chat.
 */
import { hash } from 'node:crypto'
import { invalidArgument } from '../../model/error.ts'

export interface Invitation {
  readonly cluster: string
  /** Several while the key is being replaced. */
  readonly keys: readonly Uint8Array[]
  /** As they are written after `peer =` and `latest =`. */
  readonly peers: readonly string[]
  readonly latest: readonly string[]
}

const keyBytes = 32
/**
 * The number of the format, the content, and its checksum. They are hexadecimal, so that no program
 * takes a part for markup or a flag.
 */
const invitationPattern = /lampfield\.(\d+)\.([0-9a-f]+)\.([0-9a-f]{8})/
const checksumOf = (content: string): string => hash('sha256', content).slice(0, 8)

/** Without what mail programs and terminals add where they wrap, indent and quote. */
const stripWrapping = (text: string): string =>
  text.replaceAll(/[\s\p{Cf}>|=\\\0]/gu, '').toLowerCase()

/** The content is the number of keys, the keys, and the rest as JSON. */
export function encodeInvitation({ cluster, keys, peers, latest }: Invitation): string {
  const content = Buffer.concat([
    Uint8Array.of(keys.length),
    ...keys,
    Buffer.from(JSON.stringify([cluster, peers, latest])),
  ]).toString('hex')
  return `lampfield.1.${content}.${checksumOf(content)}`
}

/** Whether a text has a line up to its end, which can still be damaged. */
export const containsInvitation = (text: string): boolean =>
  invitationPattern.test(stripWrapping(text))

/** Finds the line in a text. Its errors do not repeat the text, which is a secret. */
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
    // Each of them becomes a part of one line of the configuration.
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
    // Its message would quote the secret.
    if (!(error instanceof SyntaxError || error instanceof TypeError)) throw error
  }
  throw damagedError
}
