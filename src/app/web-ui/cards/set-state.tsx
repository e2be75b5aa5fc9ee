/**
 * The web UI's "Set a state" card, a form that sets or removes the state of any `Custom:` device (a
 * virtual device in Asterisk).
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { DeviceState } from '../../../pbx/states/device-state.ts'
import { sendRequest } from '../api.ts'
import { stateLabelOf, stateLabels } from '../format.ts'

export function SetStateCard({
  showNotice,
}: {
  readonly showNotice: (message: string) => void
}): JSX.Element {
  const [name, setName] = useState('')
  const [state, setState] = useState<DeviceState>('INUSE')
  // The form already shows `Custom:` in front of the input field. Strip that prefix if the user
  // typed or pasted it too.
  const bareName = name.trim().replace(/^custom:\s*/i, '')
  const device = `Custom:${bareName}`

  const publishState = async (): Promise<void> => {
    await sendRequest('setDeviceState', { key: device, query: { deviceState: state } })
    showNotice(`This server reports ${device}: ${stateLabelOf(state)}`)
  }
  const withdraw = async (): Promise<void> => {
    await sendRequest('unsetDeviceState', { key: device })
    showNotice(`This server no longer reports ${device}`)
  }
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    if (bareName === '') return showNotice('Type the name of the lamp first')

    const action = event.submitter?.id === 'unset' ? withdraw : publishState
    action().catch(({ message }: Error) => showNotice(`That failed: ${message}`))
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
        <button id="unset">Withdraw</button>
      </form>
    </section>
  )
}
