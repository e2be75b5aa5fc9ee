/**
 * After `--undo`, the other servers would retain the message counts of this one, and nothing would
 * correct them. A deletion cannot be rolled back, so it comes after the transaction.
 */
import type { ApiClient } from '../../../api/client/client.ts'
import type { EntryView } from '../../../api/schemas.ts'
import { undefinedIfUnavailable, isNodeRunning } from '../inspect/running-node.ts'
import { pollUntil } from '../../wait.ts'

/** Without systemd, the administrator has a minute to start the node. */
const startTimeoutMs = 60_000
/** A node has synced with the servers that are up by then, but can still wait for one that is down. */
const joinTimeoutMs = 10_000

export interface OwnMailbox {
  readonly name: string
  /** The node can have another entity ID once it runs without Asterisk. */
  readonly entity: string
}

/** The mailboxes that this server has reported last. None if the node is down. */
export async function readOwnMailboxes(client: ApiClient): Promise<OwnMailbox[]> {
  const ownMailboxes: OwnMailbox[] = []
  for (const { name } of (await undefinedIfUnavailable(client.mailboxes())) ?? []) {
    const newest = await fetchNewestEntry(client, name)
    if (newest?.status === 'self') ownMailboxes.push({ name, entity: newest.entity })
  }
  return ownMailboxes
}

/** Waits for the restarted node. Returns a note if it does not start. */
export async function withdrawMailboxes(
  client: ApiClient,
  mailboxes: readonly OwnMailbox[],
): Promise<string[]> {
  if (mailboxes.length === 0) return []

  if (!(await pollUntil(() => isNodeRunning(client), startTimeoutMs))) {
    return [
      'The node has not started, so other servers still show the messages of this one: ' +
        'run "lampfield forget" with its name on one of them.',
    ]
  }

  // Another server can have reported a mailbox while the node was down.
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
