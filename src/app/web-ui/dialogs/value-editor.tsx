/** The web UI's dialog that adds, changes or deletes a shared value. */
import type { JSX } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { logFailure } from '../browser.ts'
import { describeContent, formatTime } from '../format.ts'
import type { LiveCluster } from '../data/live-cluster.ts'
import { IsolatedText } from '../marks.tsx'
import { useNotices } from '../notices.tsx'
import {
  fetchContent,
  isSameContent,
  newKeyErrorMessage,
  parseKey,
  writeContent,
  type KeyContent,
  type SeenContent,
} from '../data/value-edits.ts'
import { ErrorMessage, Dialog, useAction } from './dialog.tsx'
import { ExpiryField } from './expiry-field.tsx'

const verbOf = ({ value }: KeyContent): string => (value === undefined ? 'deleted' : 'saved')

const describeDoubt = (content: KeyContent): string =>
  `No response has arrived, so it is not known whether that was ${verbOf(content)}. Checking…`

/** The user's last write, and what is uncertain about its outcome. */
interface Attempt {
  readonly content: KeyContent
  readonly doubt?: string
  /** Whether the write may still arrive, although the editor has stopped waiting for it. */
  readonly isUnconfirmed?: boolean
}

interface ValueEditorProps {
  /** The key to edit. It is empty when the user is adding a new value. */
  readonly editedKey: string
  readonly live: LiveCluster
  readonly onSaved: (content: KeyContent) => void
  readonly onClose: () => void
}

export function ValueEditor({ editedKey, live, onSaved, onClose }: ValueEditorProps): JSX.Element {
  const isNew = editedKey === ''
  const { showNotice, showSharedChange, showFailure } = useNotices()
  // Only the fields that the user has changed. The others follow the value that she edits.
  const [input, setInput] = useState<Partial<KeyContent>>({})
  const [fetched, setFetched] = useState<SeenContent & { readonly conflict?: string }>()
  const [loadError, setLoadError] = useState<Error>()
  const [attempt, setAttempt] = useState<Attempt>()
  const { error, isRunning, runAction, isClosed } = useAction()
  const valueRef = useRef<HTMLInputElement>(null)
  const conflictRef = useRef<HTMLParagraphElement>(null)

  const values = live.states.stateOf('shared_db')
  const key = isNew ? parseKey(input.key ?? '') : editedKey
  const seen: typeof fetched = fetched?.key === key ? fetched : { key }
  const { value = '', expiresAt }: KeyContent = { key, ...(!isNew && seen), ...input }
  const existing = isNew ? values.get(key) : undefined
  const isLoaded = isNew || fetched !== undefined
  const hasConflict = seen.conflict !== undefined
  const isDeletion = attempt !== undefined && attempt.content.value === undefined

  const showConflict = (current: SeenContent, previous: KeyContent, result = ''): void => {
    // The form keeps what a vanished key held. Without its expiry time, it would become permanent.
    if (current.value === undefined && !isNew) {
      const expiry = previous.expiresAt !== undefined && { expiresAt: previous.expiresAt }
      setInput((typed) => ({ value: previous.value, ...expiry, ...typed }))
    }
    setFetched({ ...current, conflict: `${result} ${describeConflict(current, previous)}` })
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

  const confirm = (content: KeyContent): void => {
    showSharedChange(
      content.value === undefined
        ? `${content.key} is deleted. Its value was "${seen.value}"`
        : `${content.key} is saved`,
    )
    onSaved(content)
  }
  // Each poll looks for an unconfirmed write. The editor stays open if the user has typed on.
  useEffect(() => {
    if (attempt?.isUnconfirmed !== true) return undefined

    let isStale = false
    const { content } = attempt
    const confirmIfArrived = (current: SeenContent): void => {
      if (isStale || !isSameContent(current, content)) return
      confirm(content)
      setAttempt(undefined)
      const isFinished =
        isDeletion || (key === content.key && isSameContent({ key, value, expiresAt }, content))
      if (isFinished) onClose()
      else setFetched(current)
    }
    fetchContent(content.key).then(confirmIfArrived, (failure: unknown) =>
      logFailure('the value was not loaded', failure),
    )
    return () => void (isStale = true)
  }, [live.node, attempt, input])

  const write = (content: KeyContent): void => {
    if (isRunning) return

    const description =
      content.value === undefined
        ? `You deleted ${key}.`
        : `You saved "${content.value}" as ${key}.`
    const onDoubt = (): void => {
      setAttempt({ content, doubt: describeDoubt(content) })
      if (isClosed()) showNotice(`${key}: ${describeDoubt(content)}`)
    }

    setAttempt({ content })
    runAction(description, async () => {
      const keyError = isNew ? newKeyErrorMessage(key) : undefined
      if (keyError !== undefined) throw new Error(keyError)

      const outcome = await writeContent(content, seen, onDoubt).finally(() =>
        setAttempt({ content }),
      )
      if (outcome.kind === 'unconfirmed') {
        const doubt = `The server did not have the change at ${formatTime(Date.now())}, but it may still arrive. It is safe to try again.`
        if (!isClosed()) return setAttempt({ content, doubt, isUnconfirmed: true })
        return showFailure(`${description} ${doubt}`)
      }
      if (outcome.kind === 'conflict') {
        const result = outcome.isRefused
          ? 'Your change is not in effect.'
          : `It is not known whether that was ${verbOf(content)}.`
        if (!isClosed()) return showConflict(outcome.current, seen, result)
        return showFailure(`${description} ${result} ${describeConflict(outcome.current, seen)}`)
      }

      confirm(content)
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
  const replaceLabel = isDeletion ? 'Save instead' : 'Overwrite'
  const conflictLabel = seen.value === undefined ? 'Add it again' : replaceLabel
  const saveLabel = hasConflict ? conflictLabel : 'Save'
  const deleteLabel = hasConflict && isDeletion ? 'Delete anyway' : 'Delete'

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
          {attempt?.doubt !== undefined && (
            <p class="rule" role="alert" data-tone="warn">
              {attempt.doubt}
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
              {isRunning && !isDeletion ? 'Saving…' : saveLabel}
            </button>
            {!isNew && seen.value !== undefined && (
              <button
                type="button"
                data-tone="bad"
                aria-disabled={isRunning}
                onClick={() => write({ key })}
              >
                {isRunning && isDeletion ? 'Deleting…' : deleteLabel}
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
  if (current.value === undefined && expiresAt <= Date.now()) return 'This key has expired.'
  const reason = previous.value === undefined ? 'is already in use' : 'has changed in the meantime'
  return `This key ${reason}. ${describeContent(current)}`
}
