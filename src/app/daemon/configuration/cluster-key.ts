/** Reads the file that the setting `key_file` names. */
import { readSecretFile } from '../../user-io/text-file.ts'
import { invalidArgument } from '../../../engine/model/error.ts'
import { maxClusterKeys, parseKeyFile } from '../../../engine/model/key-file.ts'
import { resolvePath } from './value-parsers.ts'

export function parseKeyFileSetting(text: string, directory: string): readonly Uint8Array[] {
  if (text !== 'none') return readClusterKeys(resolvePath(text, directory))
  throw invalidArgument(
    'every cluster has a key: name a key file, or use auto for the key that the node generates',
  )
}

/**
 * Reads the 32-byte cluster keys from a key file. A node uses the first key for outgoing
 * connections, and accepts incoming connections with any of them.
 */
export function readClusterKeys(file: string): readonly Uint8Array[] {
  const parsed = parseKeyFile(readSecretFile(file, 'the cluster key'))
  if ('invalidLine' in parsed) {
    throw invalidArgument(
      `${file}:${parsed.invalidLine} is not a cluster key, which has 64 hexadecimal digits: copy the file again from a server that has the right one`,
    )
  }

  const { keys } = parsed
  if (keys.length > 0 && keys.length <= maxClusterKeys) return keys
  const reason =
    keys.length === 0 ? 'has no cluster key' : `has more than ${maxClusterKeys} cluster keys`
  throw invalidArgument(
    `${file} ${reason}: copy it from another server of the cluster, or generate the first one with "lampfield keygen"`,
  )
}
