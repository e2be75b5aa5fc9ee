/**
 * The web UI's confirmation dialog for forgetting a server, which removes the server from the
 * member lists of all nodes. Only a server that is dead or has left the cluster can be forgotten.
 */
import type { JSX } from 'preact'
import type { EntryView } from '../../api/schemas.ts'
import type { MailboxCounts } from '../../../pbx/states/mailbox.ts'
import { isDeepEqual } from '../../../engine/model/value.ts'
import type { ServerRef } from '../data/absent-servers.ts'
import { NotFoundError, sendRequest, useQuery } from '../data/api.ts'
import { logFailure } from '../browser.ts'
import { formatCount } from '../format.ts'
import { groupBy } from '../group-by.ts'
import type { LiveCluster } from '../data/live-cluster.ts'
import { mergeAliases } from '../data/mailbox-aliases.ts'
import { useNotices } from '../notices.tsx'
import { ErrorMessage, Dialog, useAction } from './dialog.tsx'

interface ForgetDialogProps {
  readonly server: ServerRef
  readonly live: LiveCluster
  readonly onClose: () => void
}

export function ForgetDialog({ server, live, onClose }: ForgetDialogProps): JSX.Element {
  const { entity, name } = server
  const { showSharedChange } = useNotices()
  const { error, isRunning, runAction, isClosed } = useAction()
  const entries = useQuery('listEntries', { query: { channel: 'mwi' } }, { refreshOn: [] })
  const forget = async (): Promise<void> => {
    await sendRequest('forgetServer', { key: entity }).catch((failure: unknown) => {
      // Another administrator may have forgotten the server in the meantime.
      if (!(failure instanceof NotFoundError)) throw failure
    })
    if (!isClosed()) onClose()
    await live
      .refresh()
      .catch((failure: unknown) => logFailure('the members were not loaded', failure))
    showSharedChange(`${name} is forgotten`)
  }

  return (
    <Dialog id="forget" title={`Forget ${name}?`} onClose={onClose}>
      <p class="rule">
        All servers remove it from their member lists, with its last known lamps. Do this for a
        decommissioned server. If it starts again, it rejoins.
      </p>
      <p class="rule">
        {describeMailboxLoss(entries.data && countOrphanedMailboxes(entries.data, entity))}
      </p>
      <ErrorMessage error={error} />
      <button
        type="button"
        class="main"
        aria-disabled={isRunning}
        onClick={() => isRunning || runAction(`You asked to forget ${name}.`, forget)}
      >
        {isRunning ? 'Forgetting…' : `Forget ${name}`}
      </button>
    </Dialog>
  )
}

/**
 * Counts the mailboxes whose counts a server has written, and that no running server has written or
 * confirmed. A running server's initial counts have the time 0.
 */
function countOrphanedMailboxes(entries: readonly EntryView[], entity: string): number {
  const orphans = [...groupBy(entries, ({ key }) => key).values()].flatMap((reports) => {
    const own = reports.find((report) => report.entity === entity)
    const keepsCounts = ({ status, time, value }: EntryView): boolean =>
      status !== 'dead' && status !== 'left' && (time !== 0 || isDeepEqual(value, own?.value))
    return own === undefined || reports.some(keepsCounts) ? [] : [own]
  })
  return mergeAliases(orphans.map(({ key, value }) => ({ key, value: value as MailboxCounts })))
    .length
}

function describeMailboxLoss(count: number | undefined): string {
  if (count === 0) return 'No voicemail counts are deleted.'
  const mailboxes =
    count === undefined ? 'all mailboxes' : formatCount(count, 'mailbox', 'mailboxes')
  return (
    `This deletes the voicemail counts of ${mailboxes} that it left behind. ` +
    'If it returns, the counts of its Asterisk return too.'
  )
}
