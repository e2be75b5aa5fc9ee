/**
 * The web UI's dialog that shows the result of a cluster check, which compares this node's states
 * with those of the other servers.
 */
import type { JSX } from 'preact'
import type { Check } from '../../api/schemas.ts'
import type { QueryResult } from '../data/api.ts'
import { ErrorMessage, Dialog } from './dialog.tsx'

interface CheckDialogProps extends QueryResult<Check> {
  readonly knowsOthers: boolean
  readonly onClose: () => void
}

function titleOf({ data, error, knowsOthers }: CheckDialogProps): string {
  if (error !== undefined) return 'Comparison failed'
  if (data === undefined) return 'Comparing servers…'
  if (!data.agreed) return 'The check found a problem'
  if (data.members.length === 0) return `No other server is ${knowsOthers ? 'running' : 'known'}`

  const isComplete = data.members.every(({ verdict }) => verdict === 'agrees')
  return isComplete ? 'All reachable servers agree' : 'No difference, but not all were compared'
}

export function CheckDialog(props: CheckDialogProps): JSX.Element {
  const { data, error, onClose } = props
  return (
    <Dialog id="check" title={titleOf(props)} onClose={onClose}>
      <ErrorMessage error={error} />
      {data?.alarms.map((alarm) => (
        <p class="rule" key={alarm}>
          {alarm}
        </p>
      ))}
      <ul>
        {data?.members.map(({ entity, name, verdict, findings }) => (
          <li key={entity}>
            <b>{name}</b> <span>{verdict}</span> <small>{findings.join(' · ')}</small>
          </li>
        ))}
      </ul>
      {data?.notes.map((note) => (
        <p key={note}>
          <small>{note}</small>
        </p>
      ))}
    </Dialog>
  )
}
