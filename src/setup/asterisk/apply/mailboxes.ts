/**
 * Deletes this server's voicemail counts from the cluster after `asterisk setup --undo`. The other
 * servers would otherwise retain the counts, with nothing left to update them. A deletion cannot be
 * rolled back, so this runs after the setup transaction has committed.
 */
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
 * How long to wait for the restarted node to join the cluster. By then it has synced with all
 * running servers, although it may still be waiting for a server that is down.
 */
const joinTimeoutMs = 10_000

export interface OwnMailbox {
  readonly name: string
  /**
   * Entity ID under which the counts were reported. It is recorded because the node's ID may change
   * once the node runs without Asterisk.
   */
  readonly entity: string
}

/**
 * Returns the mailboxes whose most recent counts came from this server, or an empty list if the
 * node is down.
 */
export async function readOwnMailboxes(client: ApiClient): Promise<OwnMailbox[]> {
  const ownMailboxes: OwnMailbox[] = []
  for (const { name } of (await undefinedIfUnavailable(client.mailboxes())) ?? []) {
    const newest = await fetchNewestEntry(client, name)
    if (newest?.status === 'self') ownMailboxes.push({ name, entity: newest.entity })
  }
  return ownMailboxes
}

/**
 * Waits for the node to restart, then deletes each mailbox unless another server has reported it
 * since. Returns a note for the user if the node does not start.
 */
export async function withdrawMailboxes(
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

  // Let the node sync first, because another server may have reported a mailbox while the node was
  // down.
  await pollUntil(async () => (await client.node()).joined === true, joinTimeoutMs)
  for (const { name, entity } of mailboxes) {
    const newest = await fetchNewestEntry(client, name)
    if (newest?.entity === entity) await client.unsetMailbox(name)
  }
  return []
}

async function fetchNewestEntry(
  client: ApiClient,
  mailbox: string,
): Promise<EntryView | undefined> {
  const { entries } = await client.explain('mwi', mailbox)
  return entries.toSorted((a, b) => b.time - a.time)[0]
}
