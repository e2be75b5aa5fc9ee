/**
 * Builds the warning for a server that joins a cluster while it has lasting values of its own. The
 * server's stored values and deletions are merged into the new cluster, where they can overwrite or
 * delete existing values.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { ApiClient } from '../../api/client/client.ts'
import { ifUnreachable } from '../../api/client/fallbacks.ts'
import { shellQuote } from '../../model/name.ts'
import { formatCount } from '../../user-io/terminal.ts'

/**
 * Returns a warning that the node's stored values and deletions will be merged into the cluster
 * that it is joining. Returns undefined if the node has no such data.
 */
export async function buildDataMergeWarning(
  client: ApiClient,
  { cluster, isService }: { readonly cluster: string; readonly isService: boolean },
): Promise<string | undefined> {
  const storePath = join(client.dataDirectory, 'store')
  const dataDescription = await describeLastingData(client, storePath)
  if (dataDescription === undefined) return undefined

  return [
    `this server brings ${dataDescription} to the cluster "${cluster}". The latest write of each key wins, ` +
      'so this data can overwrite or delete values on every server of that cluster.',
    `To join without this data, ${isService ? 'run' : 'stop the node and run'} this before you join:`,
    ...(isService ? ['  systemctl stop lampfield'] : []),
    `  mv ${shellQuote(storePath)} ${shellQuote(storePath)}.$(date +%s)`,
  ].join('\n')
}

async function describeLastingData(
  client: ApiClient,
  storePath: string,
): Promise<string | undefined> {
  const channels = await client.channels().catch(ifUnreachable(undefined))
  // If the node is not running, its stored values cannot be counted. In that case, warn whenever
  // the node's store exists.
  if (channels === undefined) {
    return existsSync(storePath) ? 'any lasting values and deletions in its store' : undefined
  }

  const valueCount = channels.reduce((sum, { lastingValues = 0 }) => sum + lastingValues, 0)
  const deletionCount = channels.reduce((sum, channel) => sum + (channel.deletions ?? 0), 0)
  if (valueCount + deletionCount === 0) return undefined
  return `${formatCount(valueCount, 'lasting value')} and ${formatCount(deletionCount, 'deletion')}`
}
