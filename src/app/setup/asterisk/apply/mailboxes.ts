/**
 * Deletes this server's voicemail counts from the cluster after `asterisk setup --undo`. Otherwise
 * the other servers would go on showing counts that are never updated again. A deletion cannot be
 * rolled back, so this step runs only after `--undo` has committed its file changes.
 */
import { wasFound } from '../../../api/client/fallbacks.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import type { EntryView } from '../../../api/schemas.ts'
import { undefinedIfUnavailable, isNodeRunning } from '../inspect/running-node.ts'
import { pollUntil } from '../../wait.ts'

/**
 * How long to wait for the node to start. Without systemd, the administrator has to start it by
 * hand within this time.
 */
const startTimeoutMs = 60_000
/**
 * How long to wait for the restarted node to join. This is enough to sync with all running servers.
 * The timeout is needed because the node may keep waiting for a server that is down.
 */
const joinTimeoutMs = 10_000

export interface OwnMailbox {
  readonly name: string
  /**
   * The entity ID under which this server reported the mailbox. The ID is recorded before `--undo`
   * runs, because the node may get a different ID once Asterisk is disconnected.
   */
  readonly entity: string
}

/**
 * Returns the mailboxes whose most recent counts came from this server, or an empty list if the
 * node is down.
 */
export async function readOwnMailboxes(client: ApiClient): Promise<OwnMailbox[]> {
  const ownMailboxes: OwnMailbox[] = []
  for (const name of (await undefinedIfUnavailable(client.listKnownKeys('mwi'))) ?? []) {
    const newest = await fetchNewestEntry(client, name)
    if (newest?.status === 'self') ownMailboxes.push({ name, entity: newest.entity })
  }
  return ownMailboxes
}

/**
 * Waits for the node to restart, then deletes this server's mailboxes from the cluster. A mailbox
 * is left alone if another server has reported newer counts for it. Returns a note for the user if
 * the node does not start.
 */
export async function deleteOwnMailboxes(
  client: ApiClient,
  mailboxes: readonly OwnMailbox[],
): Promise<string[]> {
  if (mailboxes.length === 0) return []

  if (!(await pollUntil(() => isNodeRunning(client), startTimeoutMs))) {
    return [
      'The node has not started, so other servers still show the message counts of this server: ' +
        'run "lampfield forget" with the name of this server on any other server.',
    ]
  }

  // Let the node sync with the cluster before deleting anything. Another server may have reported
  // newer counts for a mailbox while the node was down.
  await pollUntil(async () => (await client.request('getNode')).joined, joinTimeoutMs)
  for (const { name, entity } of mailboxes) {
    const newest = await fetchNewestEntry(client, name)
    if (newest?.entity === entity) await wasFound(client.request('unsetMailbox', { key: name }))
  }
  return []
}

async function fetchNewestEntry(
  client: ApiClient,
  mailbox: string,
): Promise<EntryView | undefined> {
  const { entries } = await client.request('explain', { key: mailbox, query: { channel: 'mwi' } })
  return entries.toSorted((a, b) => b.time - a.time)[0]
}
