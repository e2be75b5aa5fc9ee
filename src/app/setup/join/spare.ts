/**
 * Finds out whether a joining server is a warm spare. If its Asterisk was connected first, the setup
 * saw no other server and could not ask, so `join` asks before any message count reaches the cluster.
 */
import { readStoredWrites } from '../../../engine/storage/offline.ts'
import type { ApiClient } from '../../api/client/client.ts'
import { ifUnreachable } from '../../api/client/fallbacks.ts'
import { CommandError } from '../../user-io/command-error.ts'
import { withPrompt, type Terminal } from '../../user-io/terminal.ts'
import {
  formatReverseAdvice,
  formatTwinAdvice,
  formatTwinQuestion,
  mayBeSpare,
  selectTwin,
} from '../asterisk/check/twin.ts'
import type { NodeConf } from '../asterisk/inspect/node-conf.ts'
import { visitCluster } from '../visit.ts'
import type { Invitation } from './invitation.ts'

/** The mailboxes of Asterisk's sample voicemail.conf, which unrelated servers have too. */
const sampleMailboxes = new Set(['1234@default', '1234@other'])

/**
 * Resolves with the main server if the administrator declares this one its spare. Throws if another
 * server has the same mailboxes and there is no answer.
 */
export async function askForMainServer(
  {
    terminal: { stdin, stderr },
    client,
  }: { readonly terminal: Terminal; readonly client: ApiClient },
  nodeConf: NodeConf,
  { cluster, keys, peers }: Invitation,
): Promise<string | undefined> {
  if (!nodeConf.isSetUp || !mayBeSpare(nodeConf)) return undefined

  const mailboxes = ((await readStoredWrites(client.dataDirectory)) ?? [])
    .filter(
      ({ channel, key, value }) => channel === 'mwi' && value !== null && !sampleMailboxes.has(key),
    )
    .map(({ key }) => key)
  if (mailboxes.length === 0) return undefined

  const { mdns, listen, heartbeatMs } = nodeConf.general
  const { servers, entries } = await visitCluster({
    cluster,
    clusterKey: keys,
    peers,
    mdns,
    listen,
    heartbeatMs,
  })
  // Servers that already work together, and only change their key, need no question.
  const known = new Set(
    (await client.members().catch(ifUnreachable([]))).map(({ entity }) => entity),
  )
  const twin = selectTwin(new Set(mailboxes), nodeConf.settings, {
    servers: servers.filter(({ entity }) => !known.has(entity)),
    entries,
  })
  if (twin === undefined) return undefined

  const answer =
    stdin.isTTY === true
      ? await withPrompt(stdin, stderr, (ask) => ask(formatTwinQuestion(twin)))
      : 'end-of-input'
  if (answer === 'end-of-input') {
    throw new CommandError(`${formatTwinAdvice(twin, nodeConf)}\nNothing was changed.`)
  }
  if (answer === 'yes') return twin.server

  stderr.write(`${formatReverseAdvice(twin)}\n`)
  return undefined
}
