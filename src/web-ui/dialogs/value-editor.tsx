/** The web UI's dialog that adds, changes or deletes a shared value. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { DatabaseValue } from '../../api/schemas.ts'
import { sendRequest } from '../api.ts'
import type { LiveCluster } from '../live-cluster.ts'
import { IsolatedText } from '../marks.tsx'
import { formatTime } from '../format.ts'
import { ErrorMessage, Dialog, useAction } from './dialog.tsx'

interface ValueEditorProps {
  /** The shared value to edit. Its key is empty when the user is adding a new value. */
  readonly initialValue: DatabaseValue
  readonly live: LiveCluster
  readonly showNotice: (message: string) => void
  readonly onClose: () => void
}

export function ValueEditor({
  initialValue,
  live,
  showNotice,
  onClose,
}: ValueEditorProps): JSX.Element {
  const [typedKey, setTypedKey] = useState(initialValue.key)
  const [value, setValue] = useState(initialValue.value)
  const { error, runAction } = useAction()

  const isNew = initialValue.key === ''
  const key = isNew ? typedKey.trim() : initialValue.key
  const currentValue = live.states.stateOf('shared_db').get(key)?.value
  const replacesUnseenValue =
    currentValue !== undefined && (isNew || currentValue !== initialValue.value)
  const expiresAt = live.states.expiries.get(key)

  const save = async (): Promise<void> => {
    await sendRequest('putValue', { key, query: { value } })
    showNotice(`${key} is saved`)
    onClose()
  }
  const remove = async (): Promise<void> => {
    await sendRequest('deleteValue', { key })
    showNotice(`${key} is deleted. Its value was "${currentValue}".`)
    onClose()
  }
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    runAction(save)
  }

  return (
    <Dialog id="value" title={isNew ? 'Add a value' : 'Edit a value'} onClose={onClose}>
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
            Saving replaces its current value: <IsolatedText>{currentValue}</IsolatedText>
          </p>
        )}
        {expiresAt !== undefined && (
          <p class="rule">It expires at {formatTime(expiresAt)}. Saving makes it permanent.</p>
        )}
        <ErrorMessage error={error} />
        <div class="bar">
          <button class="main">Save</button>
          {!isNew && (
            <button type="button" data-tone="bad" onClick={() => runAction(remove)}>
              Delete
            </button>
          )}
        </div>
      </form>
    </Dialog>
  )
}
