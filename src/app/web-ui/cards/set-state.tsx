/**
 * The web UI's "Set a state" card, a form that sets or removes the state of any `Custom:` device (a
 * virtual device in Asterisk).
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { DeviceState } from '../../../pbx/states/device-state.ts'
import { describeFailure, sendRequest } from '../api.ts'
import { withdrawLabelOf, withdrawState } from '../dialogs/switch.tsx'
import { stateLabelOf, stateLabels } from '../format.ts'
import type { LiveCluster } from '../live-cluster.ts'
import { useNotices } from '../notices.tsx'

export function SetStateCard({ live }: { readonly live: LiveCluster }): JSX.Element {
  const { showNotice, showSharedChange } = useNotices()
  const [name, setName] = useState('')
  const [state, setState] = useState<DeviceState>('INUSE')
  // The form already shows `Custom:` in front of the input field. Strip that prefix if the user
  // typed or pasted it too.
  const bareName = name.trim().replace(/^custom:\s*/i, '')
  const device = `Custom:${bareName}`
  const isShared = live.states.isSharedSwitch(device)

  const publishState = async (): Promise<void> => {
    await sendRequest('setDeviceState', { key: device, query: { deviceState: state } })
    const label = stateLabelOf(state)
    if (!isShared) return showNotice(`This server reports ${device}: ${label}`)
    showSharedChange(`${device} is set on all servers: ${label}`, `${device} is set: ${label}`)
  }
  const withdraw = async (): Promise<void> => {
    const hadState = await withdrawState(device)
    if (!isShared) {
      return showNotice(
        `This server ${hadState ? 'no longer reports' : 'does not report'} ${device}`,
      )
    }
    if (!hadState) return showSharedChange(`${device} is already cleared`)
    showSharedChange(`${device} is cleared on all servers`, `${device} is cleared`)
  }
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    if (bareName === '') return showNotice('Type the name of the lamp first')

    const action = event.submitter?.id === 'unset' ? withdraw : publishState
    action().catch((error: Error) => showNotice(describeFailure(error)))
  }

  return (
    <section class="card">
      <h2>Set a state</h2>
      <form id="set" onSubmit={submit}>
        <label class="prefixed">
          <span aria-hidden="true">Custom:</span>
          <input
            aria-label="Device"
            value={name}
            required
            placeholder="night"
            autocomplete="off"
            spellcheck={false}
            onInput={({ currentTarget }) => setName(currentTarget.value)}
          />
        </label>
        <select
          aria-label="State"
          value={state}
          onChange={({ currentTarget }) => setState(currentTarget.value as DeviceState)}
        >
          {Object.entries(stateLabels).map(([value, label]) => (
            <option key={value} value={value}>
              {label}
            </option>
          ))}
        </select>
        <button class="main">Set</button>
        <button id="unset">{withdrawLabelOf(isShared)}</button>
      </form>
    </section>
  )
}
