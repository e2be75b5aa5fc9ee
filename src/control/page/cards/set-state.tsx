/** The card that sets or withdraws the state of any `Custom:` device. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { DeviceState } from '../../../model/device-state.ts'
import { pathOf } from '../../client/path.ts'
import { send } from '../api.ts'
import { wordOf, words } from '../words.ts'

export function SetState({ tell }: { readonly tell: (sentence: string) => void }): JSX.Element {
  const [name, setName] = useState('')
  const [state, setState] = useState<DeviceState>('INUSE')
  // People also type or paste the whole name.
  const device = `Custom:${name.trim().replace(/^custom:/i, '')}`
  const path = `/deviceStates/${pathOf(device)}`

  const set = async (): Promise<void> => {
    await send(path, { method: 'PUT', form: { deviceState: state } })
    tell(`This server reports ${device}: ${wordOf(state)}`)
  }
  const withdraw = async (): Promise<void> => {
    await send(path, { method: 'DELETE' })
    tell(`This server no longer reports ${device}`)
  }
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    const action = event.submitter?.id === 'unset' ? withdraw : set
    action().catch(({ message }: Error) => tell(`That failed: ${message}`))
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
          {Object.entries(words).map(([value, word]) => (
            <option key={value} value={value}>
              {word}
            </option>
          ))}
        </select>
        <button class="main">Set</button>
        <button id="unset">Withdraw</button>
      </form>
    </section>
  )
}
