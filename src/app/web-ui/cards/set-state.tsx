/**
 * The web UI's "Set a state" card, a form that sets or removes the state of any `Custom:` device (a
 * virtual device in Asterisk). A read-only user can only open the device there.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { DeviceState } from '../../../pbx/states/device-state.ts'
import { describeFailure, fetchJson, sendRequest } from '../data/api.ts'
import { logFailure } from '../browser.ts'
import { withdrawLabelOf, withdrawState } from '../dialogs/switch.tsx'
import { stateLabelOf, stateLabels } from '../format.ts'
import type { LiveCluster } from '../data/live-cluster.ts'
import { useNotices } from '../notices.tsx'

interface SetStateCardProps {
  readonly live: LiveCluster
  readonly onChoose: (device: string) => void
}

export function SetStateCard({ live, onChoose }: SetStateCardProps): JSX.Element {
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
    if (isShared) return showSharedChange(`${device} is set: ${label}`)

    showNotice(`This server reports ${device}: ${label}`)
    // If another server's state takes precedence, the lamp's dialog names it, and says what to do.
    await fetchJson('getDeviceState', { key: device }).then(
      ({ data }) => data.state === state || onChoose(data.name),
      (error: unknown) => logFailure('the state was not loaded', error),
    )
  }
  const withdraw = async (): Promise<void> => {
    const hadState = await withdrawState(device)
    if (!isShared) {
      return showNotice(
        `This server ${hadState ? 'no longer reports' : 'does not report'} ${device}`,
      )
    }
    showSharedChange(`${device} is ${hadState ? 'cleared' : 'already cleared'}`)
  }
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    if (bareName === '') return showNotice('Type the name of the lamp first')
    if (event.submitter?.id === 'open') return onChoose(device)

    const action = event.submitter?.id === 'unset' ? withdraw : publishState
    action().catch((error: Error) => showNotice(describeFailure(error)))
  }

  return (
    <section class="card">
      <h2>{live.canWrite ? 'Set a state' : 'Open a lamp'}</h2>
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
        {live.canWrite && (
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
        )}
        {live.canWrite && <button class="main">Set</button>}
        <button id="open">Details</button>
        {live.canWrite && <button id="unset">{withdrawLabelOf(isShared)}</button>}
      </form>
    </section>
  )
}
