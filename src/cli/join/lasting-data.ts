/** The warning that a node brings its lasting values and deletions into another cluster. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { ControlClient } from '../../control/client/client.ts'
import { ifUnreachable } from '../../control/client/fallbacks.ts'
import { shellWord } from '../../model/name.ts'
import { counted } from '../terminal.ts'

/** Returns undefined if the node brings nothing along. */
export async function lastingDataWarning(
  client: ControlClient,
  { cluster, isService }: { readonly cluster: string; readonly isService: boolean },
): Promise<string | undefined> {
  const store = join(client.dataDirectory, 'store')
  const data = await describeData(client, store)
  if (data === undefined) return undefined

  return [
    `this server brings ${data} to the cluster "${cluster}". The later write of each key wins ` +
      'there, so they can replace and delete values on all its servers.',
    `To begin empty, ${isService ? 'run' : 'stop the node and run'} this before you join:`,
    ...(isService ? ['  systemctl stop lampfield'] : []),
    `  mv ${shellWord(store)} ${shellWord(store)}.$(date +%s)`,
  ].join('\n')
}

async function describeData(client: ControlClient, store: string): Promise<string | undefined> {
  const channels = await client.channels().catch(ifUnreachable(undefined))
  // Only a running node can count them.
  if (channels === undefined) {
    return existsSync(store) ? 'any lasting values and deletions in its store' : undefined
  }

  const values = channels.reduce((sum, { lastingValues = 0 }) => sum + lastingValues, 0)
  const deletions = channels.reduce((sum, channel) => sum + (channel.deletions ?? 0), 0)
  if (values + deletions === 0) return undefined
  return `${counted(values, 'lasting value')} and ${counted(deletions, 'deletion')}`
}
