/**
 * The web UI's dialog that shows the result of a cluster check, which compares this node's states
 * with those of the other servers.
 */
import type { JSX } from 'preact'
import type { Check } from '../../api/schemas.ts'
import type { QueryResult } from '../api.ts'
import { ErrorMessage, Dialog } from './dialog.tsx'

function titleOf({ data, error }: QueryResult<Check>): string {
  if (error !== undefined) return 'Comparison failed'
  if (data === undefined) return 'Comparing servers…'
  if (!data.agreed) return 'The check found a problem'

  const isComplete = data.members.every(({ verdict }) => verdict === 'agrees')
  return isComplete ? 'All reachable servers agree' : 'No difference, but not all were compared'
}

export function CheckDialog({
  onClose,
  ...result
}: QueryResult<Check> & { readonly onClose: () => void }): JSX.Element {
  const { data, error } = result
  return (
    <Dialog id="check" title={titleOf(result)} onClose={onClose}>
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
      {data?.members.length === 0 && <p class="rule">There is no other server to compare with.</p>}
      {data?.notes.map((note) => (
        <p key={note}>
          <small>{note}</small>
        </p>
      ))}
    </Dialog>
  )
}
