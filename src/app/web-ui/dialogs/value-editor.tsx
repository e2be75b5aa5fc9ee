/** The web UI's dialog that adds, changes or deletes a shared value. */
import type { JSX } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { describeContent } from '../format.ts'
import type { LiveCluster } from '../live-cluster.ts'
import { IsolatedText } from '../marks.tsx'
import { useNotices } from '../notices.tsx'
import {
  fetchContent,
  newKeyErrorMessage,
  parseKey,
  writeContent,
  type KeyContent,
  type SeenContent,
} from '../value-edits.ts'
import { ErrorMessage, Dialog, useAction } from './dialog.tsx'
import { ExpiryField } from './expiry-field.tsx'

const doubtMessage = 'No response has arrived, so it is not known whether that was saved. Checking…'

interface ValueEditorProps {
  /** The key to edit. It is empty when the user is adding a new value. */
  readonly editedKey: string
  readonly live: LiveCluster
  readonly onSaved: (content: KeyContent) => void
  readonly onClose: () => void
}

export function ValueEditor({ editedKey, live, onSaved, onClose }: ValueEditorProps): JSX.Element {
  const isNew = editedKey === ''
  const { showNotice, showFailure } = useNotices()
  // Only the fields that the user has changed. The others follow the content that she has seen.
  const [input, setInput] = useState<Partial<KeyContent>>({})
  const [fetched, setFetched] = useState<SeenContent & { readonly conflict?: string }>()
  const [loadError, setLoadError] = useState<Error>()
  const [isInDoubt, setInDoubt] = useState(false)
  const { error, isRunning, runAction, isClosed } = useAction()
  const valueRef = useRef<HTMLInputElement>(null)
  const conflictRef = useRef<HTMLParagraphElement>(null)

  const values = live.states.stateOf('shared_db')
  const key = isNew ? parseKey(input.key ?? '') : editedKey
  const seen: typeof fetched = fetched?.key === key ? fetched : { key }
  const { value = '', expiresAt }: KeyContent = { ...seen, ...input }
  const existing = isNew ? values.get(key) : undefined
  const isLoaded = isNew || fetched !== undefined
  const hasConflict = seen.conflict !== undefined

  const showConflict = (current: SeenContent, previous: KeyContent): void => {
    // The form keeps what a vanished key held. Without its expiry time, it would become permanent.
    if (current.value === undefined) {
      const expiry = previous.expiresAt !== undefined && { expiresAt: previous.expiresAt }
      setInput((typed) => ({ value: previous.value, ...expiry, ...typed }))
    }
    setFetched({ ...current, conflict: describeConflict(current, previous) })
  }

  // Each poll replaces `live.node`, so a failed request is repeated.
  const [listed] = useState(() => ({
    key,
    value: values.get(key)?.value,
    expiresAt: live.states.expiries.get(key),
  }))
  const isLoadingRef = useRef(false)
  useEffect(() => {
    if (isLoaded || isLoadingRef.current) return
    isLoadingRef.current = true
    fetchContent(key).then(
      (current) =>
        current.value === undefined ? showConflict(current, listed) : setFetched(current),
      (failure: Error) => {
        isLoadingRef.current = false
        setLoadError(failure)
      },
    )
  }, [live.node])
  // After a conflict the focus leaves the fields and buttons, so that a second Enter does nothing.
  useLayoutEffect(() => {
    if (fetched !== undefined) (conflictRef.current ?? valueRef.current)?.focus()
  }, [fetched])

  const write = (content: KeyContent): void => {
    const isDeletion = content.value === undefined
    const description = isDeletion
      ? `You deleted ${key}.`
      : `You saved "${content.value}" as ${key}.`
    const onDoubt = (): void => {
      setInDoubt(true)
      if (isClosed()) showNotice(`${key}: ${doubtMessage}`)
    }

    runAction(description, async () => {
      const keyError = isNew ? newKeyErrorMessage(key) : undefined
      if (keyError !== undefined) throw new Error(keyError)

      const outcome = await writeContent(content, seen, onDoubt).finally(() => setInDoubt(false))
      if (outcome.kind === 'conflict') {
        if (!isClosed()) return showConflict(outcome.current, seen)
        return showFailure(`${description} ${describeConflict(outcome.current, seen)}`)
      }

      showNotice(
        isDeletion ? `${key} is deleted. Its value was "${seen.value}".` : `${key} is saved`,
      )
      onSaved(content)
      if (!isClosed()) onClose()
    })
  }
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    if (!hasConflict) write({ key, value, expiresAt })
  }
  const overwrite = (): void => {
    if (valueRef.current!.form!.reportValidity()) write({ key, value, expiresAt })
  }
  const overwriteLabel = seen.value === undefined ? 'Add it again' : 'Overwrite'

  return (
    <Dialog
      id="value"
      title={isNew ? 'Add a value' : 'Edit a value'}
      hasUnsavedInput={Object.keys(input).length > 0}
      onClose={onClose}
    >
      {!isLoaded && (loadError ? <ErrorMessage error={loadError} /> : <p class="rule">Loading…</p>)}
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
          {existing && !hasConflict && !isRunning && (
            <p class="rule">
              This key already has a value: <IsolatedText>{existing.value}</IsolatedText>
            </p>
          )}
          {hasConflict && (
            <p class="rule" role="alert" data-tone="warn" tabIndex={-1} ref={conflictRef}>
              <IsolatedText>{seen.conflict}</IsolatedText>
            </p>
          )}
          {isInDoubt && (
            <p class="rule" role="alert" data-tone="warn">
              {doubtMessage}
            </p>
          )}
          <ErrorMessage error={error} />
          <div class="bar">
            <button
              type={hasConflict ? 'button' : 'submit'}
              class="main"
              aria-disabled={isRunning}
              onClick={hasConflict ? overwrite : undefined}
            >
              {isRunning ? 'Saving…' : hasConflict ? overwriteLabel : 'Save'}
            </button>
            {!isNew && seen.value !== undefined && (
              <button type="button" data-tone="bad" onClick={() => write({ key })}>
                Delete
              </button>
            )}
          </div>
        </form>
      )}
    </Dialog>
  )
}

function describeConflict(current: KeyContent, previous: KeyContent): string {
  const { expiresAt = Infinity } = previous
  if (current.value === undefined && expiresAt <= Date.now()) {
    return 'Nothing was saved, because this key has expired.'
  }
  const reason = previous.value === undefined ? 'is already in use' : 'has changed in the meantime'
  return `Nothing was saved, because this key ${reason}. ${describeContent(current)}`
}
