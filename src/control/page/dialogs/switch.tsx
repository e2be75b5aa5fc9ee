/** The buttons that switch a `Custom:` lamp in its dialog. */
import type { JSX } from 'preact'
import type { DeviceState } from '../../../model/device-state.ts'
import { pathOf } from '../../client/path.ts'
import type { Explanation } from '../../schemas.ts'
import { send } from '../api.ts'
import { Mark } from '../marks.tsx'
import { words } from '../words.ts'
import { Failure, useAction } from './sheet.tsx'

const offered: readonly DeviceState[] = ['NOT_INUSE', 'INUSE', 'RINGING', 'BUSY']

export function Switch({ explanation }: { readonly explanation: Explanation }): JSX.Element {
  const { key, value, entries, setBy } = explanation
  const { error, attempt } = useAction()
  const path = `/deviceStates/${pathOf(key)}`

  const isLasting = setBy !== undefined
  const own = entries.find(({ status }) => status === 'self')?.value
  const chosen = isLasting ? value : own
  const isOverruled = chosen !== undefined && chosen !== value

  return (
    <>
      <div class="bar switch" role="group" aria-label="Switch the lamp">
        {offered.map((deviceState) => (
          <button
            type="button"
            class="pill"
            key={deviceState}
            aria-pressed={deviceState === chosen}
            onClick={() => attempt(() => send(path, { method: 'PUT', form: { deviceState } }))}
          >
            <Mark state={deviceState} /> {words[deviceState]}
          </button>
        ))}
        {chosen !== undefined && (
          <button
            type="button"
            class="pill"
            onClick={() => attempt(() => send(path, { method: 'DELETE' }))}
          >
            Withdraw
          </button>
        )}
      </div>
      <Failure error={error} />
      {isOverruled && (
        <p class="rule" data-tone="warn">
          Another server's state takes precedence, so switch the lamp there too. To let any server
          switch it, add it to <code>latest</code> in <code>[reducers]</code> on all servers.
        </p>
      )}
    </>
  )
}
