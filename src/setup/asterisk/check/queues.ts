/** The queue members whose state only Lampfield knows. `--undo` leaves them invalid. */
import type { ApiClient } from '../../../api/client/client.ts'
import { undefinedIfUnavailable } from '../inspect/running-node.ts'
import { runAsteriskCommand } from '../../subprocess.ts'

interface QueueMember {
  readonly queue: string
  readonly member: string
  readonly stateInterface: string
}

/** Returns notes. `context` has the hints of the setup. */
export async function checkQueueMembers(client: ApiClient, context: string): Promise<string[]> {
  const notes: string[] = []
  for (const { queue, member, stateInterface } of parseMembers(
    await runAsteriskCommand('queue show'),
  )) {
    const isOwnHint = stateInterface.startsWith('hint:') && stateInterface.endsWith(`@${context}`)
    if (isOwnHint || (await isRemotePhone(client, stateInterface))) {
      notes.push(
        `In the queue ${queue}, the member ${member} will be invalid, and not be rung: ` +
          'give it another state interface, or none.',
      )
    }
  }
  return notes
}

function* parseMembers(listing: string): Generator<QueueMember> {
  let queue = ''
  for (const line of listing.split('\n')) {
    queue = /^(\S.*) has \d+ calls/.exec(line)?.[1] ?? queue
    const [, member = '', stateInterface] =
      /^ +(.+ from (\S+)\)) \(ringinuse/.exec(line) ??
      /^ +((?:.+ \()?([^\s()]+)\)?) \(ringinuse/.exec(line) ??
      []
    if (stateInterface !== undefined) yield { queue, member, stateInterface }
  }
}

async function isRemotePhone(client: ApiClient, device: string): Promise<boolean> {
  if (!/^\w+\//.test(device)) return false

  const entries =
    (await undefinedIfUnavailable(client.explain('device_state', device)))?.entries ?? []
  const isLocal = entries.some(({ status, value }) => status === 'self' && value !== 'INVALID')
  return entries.length > 0 && !isLocal
}
