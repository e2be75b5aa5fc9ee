/** The dialog that asks before a dead server is removed from all member lists. */
import type { JSX } from 'preact'
import type { Member } from '../../schemas.ts'
import { send } from '../api.ts'
import type { Live } from '../live.ts'
import { Failure, Sheet, useAction } from './sheet.tsx'

interface ForgetProps {
  readonly server: Member
  readonly live: Live
  readonly tell: (sentence: string) => void
  readonly onClose: () => void
}

export function Forget({ server, live, tell, onClose }: ForgetProps): JSX.Element {
  const { entity, name } = server
  const { error, attempt } = useAction()
  const forget = async (): Promise<void> => {
    await send(`/members/${entity}`, { method: 'DELETE' })
    tell(`${name} is forgotten`)
    onClose()
    await live.refresh()
  }

  return (
    <Sheet id="forget" title={`Forget ${name}?`} onClose={onClose}>
      <p class="rule">
        All servers remove it from their member lists, with its last known lamps. Do this for a
        decommissioned server. If it starts again, it rejoins.
      </p>
      <Failure error={error} />
      <button type="button" class="main" onClick={() => attempt(forget)}>
        Forget {name}
      </button>
    </Sheet>
  )
}
