/** The web UI's dialog that adds, changes or deletes a shared value. */
import type { JSX } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { ConflictError } from '../api.ts'
import { describeContent } from '../format.ts'
import type { LiveCluster } from '../live-cluster.ts'
import { IsolatedText } from '../marks.tsx'
import {
  fetchContent,
  hasSeveralNumbers,
  parseKey,
  writeContent,
  type KeyContent,
  type SeenContent,
} from '../value-edits.ts'
import { ErrorMessage, Dialog, useAction } from './dialog.tsx'
import { ExpiryField } from './expiry-field.tsx'

interface ValueEditorProps {
  /** The key to edit. It is empty when the user is adding a new value. */
  readonly editedKey: string
  readonly live: LiveCluster
  readonly onSaved: (content: KeyContent, replaced: KeyContent) => void
  readonly onClose: () => void
}

export function ValueEditor({ editedKey, live, onSaved, onClose }: ValueEditorProps): JSX.Element {
  const isNew = editedKey === ''
  // Only the fields that the user has changed. The others follow the content that she has seen.
  const [input, setInput] = useState<Partial<KeyContent>>({})
  const [fetched, setFetched] = useState<SeenContent & { readonly isConflict?: true }>()
  const { error, isRunning, runAction } = useAction()
  const valueRef = useRef<HTMLInputElement>(null)

  const key = isNew ? parseKey(input.key ?? '') : editedKey
  const seen: typeof fetched = fetched?.key === key ? fetched : { key }
  const { value = '', expiresAt }: KeyContent = { ...seen, ...input }
  const existing = isNew ? live.states.stateOf('shared_db').get(key) : undefined
  const isLoaded = isNew || fetched !== undefined

  // Each poll replaces `live.node`, so a failed request is repeated.
  useEffect(() => {
    if (!isLoaded) runAction(async () => setFetched(await fetchContent(key)))
  }, [live.node])
  useLayoutEffect(() => void (isNew || valueRef.current?.focus()), [isLoaded])

  const write = async (content: KeyContent): Promise<void> => {
    if (isNew && hasSeveralNumbers(key)) throw new Error('add each phone number on its own')
    try {
      await writeContent(content, seen)
    } catch (failure) {
      if (!(failure instanceof ConflictError)) throw failure
      const current = await fetchContent(key)
      // Keep the user's text on the screen, even if the value was deleted.
      if (current.value === undefined) setInput((typed) => ({ value, ...typed }))
      return setFetched({ ...current, isConflict: true })
    }
    onSaved(content, seen)
  }
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    runAction(() => write({ key, value, expiresAt }))
  }

  return (
    <Dialog
      id="value"
      title={isNew ? 'Add a value' : 'Edit a value'}
      hasUnsavedInput={Object.keys(input).length > 0}
      onClose={onClose}
    >
      {!isLoaded && (error ? <ErrorMessage error={error} /> : <p class="rule">Loading…</p>)}
      {isLoaded && (
        <form onSubmit={submit}>
          <label>
            Family and key
            <input
              value={input.key ?? editedKey}
              required
              readOnly={!isNew}
              autofocus={isNew}
              placeholder="desk/100"
              autocapitalize="off"
              spellcheck={false}
              onInput={({ currentTarget }) => setInput({ ...input, key: currentTarget.value })}
            />
          </label>
          {key !== (input.key?.trim() ?? key) && (
            <small>It is saved as {key}, like a caller ID.</small>
          )}
          <label>
            Value
            <input
              ref={valueRef}
              value={value}
              autocapitalize="off"
              onInput={({ currentTarget }) => setInput({ ...input, value: currentTarget.value })}
            />
          </label>
          <ExpiryField
            expiresAt={expiresAt}
            onChange={(time) => setInput({ ...input, expiresAt: time })}
          />
          {existing && !seen.isConflict && (
            <p class="rule">
              This key already has a value: <IsolatedText>{existing.value}</IsolatedText>
            </p>
          )}
          {seen.isConflict && (
            <p class="rule" role="alert" data-tone="warn">
              Nothing was saved, because this key{' '}
              {isNew ? 'is already in use' : 'has changed in the meantime'}.{' '}
              <IsolatedText>{describeContent(seen)}</IsolatedText> Try again to overwrite that.
            </p>
          )}
          <ErrorMessage error={error} />
          <div class="bar">
            <button class="main" aria-disabled={isRunning}>
              {isRunning ? 'Saving…' : 'Save'}
            </button>
            {!isNew && seen.value !== undefined && (
              <button type="button" data-tone="bad" onClick={() => runAction(() => write({ key }))}>
                Delete
              </button>
            )}
          </div>
        </form>
      )}
    </Dialog>
  )
}
