/**
 * The web UI's confirmation dialog for forgetting a server, which removes the server from the
 * member lists of all nodes. Only a server that is dead or has left the cluster can be forgotten.
 */
import type { JSX } from 'preact'
import type { Member } from '../../api/schemas.ts'
import { sendRequest } from '../api.ts'
import type { LiveCluster } from '../live-cluster.ts'
import { ErrorMessage, Dialog, useAction } from './dialog.tsx'

interface ForgetDialogProps {
  readonly server: Member
  readonly live: LiveCluster
  readonly showNotice: (message: string) => void
  readonly onClose: () => void
}

export function ForgetDialog({
  server,
  live,
  showNotice,
  onClose,
}: ForgetDialogProps): JSX.Element {
  const { entity, name } = server
  const { error, runAction } = useAction()
  const forget = async (): Promise<void> => {
    await sendRequest('forgetServer', { key: entity })
    showNotice(`${name} is forgotten`)
    onClose()
    await live.refresh()
  }

  return (
    <Dialog id="forget" title={`Forget ${name}?`} onClose={onClose}>
      <p class="rule">
        All servers remove it from their member lists, with its last known lamps. Do this for a
        decommissioned server. If it starts again, it rejoins.
      </p>
      <ErrorMessage error={error} />
      <button type="button" class="main" onClick={() => runAction(forget)}>
        Forget {name}
      </button>
    </Dialog>
  )
}
