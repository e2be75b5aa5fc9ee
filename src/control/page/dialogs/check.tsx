/** The dialog with the result of a comparison with all other servers. */
import type { JSX } from 'preact'
import type { Check } from '../../schemas.ts'
import type { Result } from '../api.ts'
import { Failure, Sheet } from './sheet.tsx'

function titleOf({ answer, error }: Result<Check>): string {
  if (error !== undefined) return 'Comparison failed'
  if (answer === undefined) return 'Comparing servers…'
  return answer.agreed ? 'All reachable servers agree' : 'The check found a problem'
}

export function CheckResult({
  onClose,
  ...result
}: Result<Check> & { readonly onClose: () => void }): JSX.Element {
  const { answer, error } = result
  return (
    <Sheet id="check" title={titleOf(result)} onClose={onClose}>
      <Failure error={error} />
      {answer?.alarms.map((alarm) => (
        <p class="rule" key={alarm}>
          {alarm}
        </p>
      ))}
      <ul>
        {answer?.members.map(({ entity, name, verdict, findings }) => (
          <li key={entity}>
            <b>{name}</b> <span>{verdict}</span> <small>{findings.join(' · ')}</small>
          </li>
        ))}
      </ul>
      {answer?.members.length === 0 && (
        <p class="rule">There is no other server to compare with.</p>
      )}
      {answer?.notes.map((note) => (
        <p key={note}>
          <small>{note}</small>
        </p>
      ))}
    </Sheet>
  )
}
