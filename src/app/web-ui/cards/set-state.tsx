/**
 * The web UI's "Set a state" card, a form that sets or removes the state of any `Custom:` device (a
 * virtual device in Asterisk).
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { DeviceState } from '../../../pbx/states/device-state.ts'
import { describeFailure, fetchJson, NotFoundError, sendRequest, useQuery } from '../api.ts'
import { logFailure } from '../browser.ts'
import { isSharedSwitch, withdrawLabelOf } from '../dialogs/switch.tsx'
import { stateLabelOf, stateLabels } from '../format.ts'
import type { LiveCluster } from '../live-cluster.ts'
import { useNotices } from '../notices.tsx'

export function SetStateCard({ live }: { readonly live: LiveCluster }): JSX.Element {
  const { showNotice } = useNotices()
  const [name, setName] = useState('')
  const [state, setState] = useState<DeviceState>('INUSE')
  // The form already shows `Custom:` in front of the input field. Strip that prefix if the user
  // typed or pasted it too.
  const bareName = name.trim().replace(/^custom:\s*/i, '')
  const device = `Custom:${bareName}`
  const request = { key: device, query: {} }
  const { data: explanation } = useQuery('explain', request, {
    resetKey: device,
    refreshOn: [live.states.devices.get(device), live.node?.startedAt],
  })

  // A device is known to be a shared switch only once it has been set, so ask after the write.
  const showOutcome = async (ifShared: string, ifLocal: string): Promise<void> => {
    const response = await fetchJson('explain', request).catch((error: unknown) =>
      logFailure('the device was not explained', error),
    )
    showNotice(isSharedSwitch(response?.data ?? explanation) ? ifShared : ifLocal)
  }
  const publishState = async (): Promise<void> => {
    await sendRequest('setDeviceState', { key: device, query: { deviceState: state } })
    const label = stateLabelOf(state)
    await showOutcome(
      `${device} is set on all servers: ${label}`,
      `This server reports ${device}: ${label}`,
    )
  }
  const withdraw = async (): Promise<void> => {
    try {
      await sendRequest('unsetDeviceState', { key: device })
    } catch (error) {
      if (!(error instanceof NotFoundError)) throw error
      return showOutcome(`${device} is already cleared`, `This server does not report ${device}`)
    }
    await showOutcome(
      `${device} is cleared on all servers`,
      `This server no longer reports ${device}`,
    )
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
        <button id="unset">{withdrawLabelOf(explanation)}</button>
      </form>
    </section>
  )
}
