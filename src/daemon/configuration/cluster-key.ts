/** Generates and parses the contents of a cluster key file. The cluster key is optional. */
import { randomBytes } from 'node:crypto'
import { readSecretFile, stripQuotes } from '../../user-io/text-file.ts'
import { invalidArgument } from '../../model/error.ts'

/**
 * First lines of a cluster key file. This is libp2p's format for private network keys, so other
 * programs can read the file too.
 */
const keyFileHeader = '/key/swarm/psk/1.0.0/\n/base16/\n'
const maxKeys = 8

export const formatClusterKeyFile = (keys: readonly Uint8Array[]): string =>
  keyFileHeader + keys.map((key) => `${Buffer.from(key).toString('hex')}\n`).join('')

/** Returns the contents of a key file with a new random cluster key. */
export const generateClusterKeyFile = (): string => formatClusterKeyFile([randomBytes(32)])

/**
 * Reads the 32-byte cluster keys from a key file. A node uses the first key for outgoing
 * connections, and accepts incoming connections with any of them.
 */
export function readClusterKeys(file: string): readonly Uint8Array[] {
  const { text } = readSecretFile(file, 'the cluster key')
  const words = text.split('\n').flatMap((line, index) =>
    stripQuotes(line.replace(/(^|\s)[#;].*/, ''))
      .split(/\s+/)
      .map((word) => [word, index] as const),
  )
  const keys = words.flatMap(([word, index]) => {
    if (word === '' || keyFileHeader.includes(`${word.toLowerCase()}\n`)) return []
    if (/^[0-9a-f]{64}$/i.test(word)) return [new Uint8Array(Buffer.from(word, 'hex'))]
    throw invalidArgument(
      `${file}:${index + 1} is not a cluster key, which has 64 hexadecimal digits: copy the file again from a server that has the right one`,
    )
  })
  if (keys.length > 0 && keys.length <= maxKeys) return keys
  const reason = keys.length === 0 ? 'has no cluster key' : `has more than ${maxKeys} cluster keys`
  throw invalidArgument(
    `${file} ${reason}: copy it from another server of the cluster, or generate the first one with "lampfield invite"`,
  )
}
