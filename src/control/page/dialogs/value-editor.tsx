/** The dialog that adds, changes or deletes a shared value. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { pathOf } from '../../client/path.ts'
import type { DatabaseValue } from '../../schemas.ts'
import { send } from '../api.ts'
import type { Live } from '../live.ts'
import { Name } from '../marks.tsx'
import { clockTime } from '../words.ts'
import { Failure, Sheet, useAction } from './sheet.tsx'

interface ValueEditorProps {
  /** The value to edit. A new one has an empty key. */
  readonly initial: DatabaseValue
  readonly live: Live
  readonly tell: (sentence: string) => void
  readonly onClose: () => void
}

export function ValueEditor({ initial, live, tell, onClose }: ValueEditorProps): JSX.Element {
  const [typedKey, setTypedKey] = useState(initial.key)
  const [value, setValue] = useState(initial.value)
  const { error, attempt } = useAction()

  const isNew = initial.key === ''
  const key = isNew ? typedKey.trim() : initial.key
  const present = live.states.stateOf('shared_db').get(key)?.value
  const replacesUnseenValue = present !== undefined && (isNew || present !== initial.value)
  const expiresAt = live.states.expiries.get(key)

  const save = async (): Promise<void> => {
    await send(`/db/${pathOf(key)}`, { method: 'PUT', form: { value } })
    tell(`${key} is saved`)
    onClose()
  }
  const remove = async (): Promise<void> => {
    await send(`/db/${pathOf(key)}`, { method: 'DELETE' })
    tell(`${key} is deleted. Its value was "${present}".`)
    onClose()
  }
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    attempt(save)
  }

  return (
    <Sheet id="value" title={isNew ? 'Add a value' : 'Edit a value'} onClose={onClose}>
      <form onSubmit={submit}>
        <label>
          Family and key
          <input
            value={typedKey}
            required
            readOnly={!isNew}
            autofocus={isNew}
            placeholder="desk/100"
            autocapitalize="off"
            spellcheck={false}
            onInput={({ currentTarget }) => setTypedKey(currentTarget.value)}
          />
        </label>
        <label>
          Value
          <input
            value={value}
            autofocus={!isNew}
            autocapitalize="off"
            onInput={({ currentTarget }) => setValue(currentTarget.value)}
          />
        </label>
        {replacesUnseenValue && (
          <p class="rule">
            Saving replaces its present value: <Name>{present}</Name>
          </p>
        )}
        {expiresAt !== undefined && (
          <p class="rule">It expires at {clockTime(expiresAt)}. Saving makes it permanent.</p>
        )}
        <Failure error={error} />
        <div class="bar">
          <button class="main">Save</button>
          {!isNew && (
            <button type="button" data-tone="bad" onClick={() => attempt(remove)}>
              Delete
            </button>
          )}
        </div>
      </form>
    </Sheet>
  )
}
