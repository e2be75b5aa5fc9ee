/**
 * The modal frame that all of the web UI's dialogs share, and helpers for showing a failed request
 * in a dialog.
 */
import type { ComponentChildren, JSX } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'

interface DialogProps {
  readonly id: string
  readonly title: ComponentChildren
  readonly onClose: () => void
  readonly children: ComponentChildren
}

export function Dialog({ id, title, onClose, children }: DialogProps): JSX.Element {
  const dialogRef = useRef<HTMLDialogElement>(null)
  useEffect(() => dialogRef.current!.showModal(), [])
  return (
    // Close the dialog when the user clicks the backdrop. Only backdrop clicks have the <dialog>
    // element itself as their target, because the inner <div> covers the dialog's whole area.
    <dialog
      id={id}
      ref={dialogRef}
      aria-labelledby={`${id}-title`}
      onClose={onClose}
      onClick={({ target }) => target === dialogRef.current && dialogRef.current!.close()}
    >
      <div>
        <h2 id={`${id}-title`}>
          {title}
          <button type="button" aria-label="Close" onClick={() => dialogRef.current!.close()}>
            ✕
          </button>
        </h2>
        {children}
      </div>
    </dialog>
  )
}

export function ErrorMessage({
  error,
}: {
  readonly error: string | undefined
}): JSX.Element | null {
  if (error === undefined) return null
  return (
    <p class="rule" role="alert" data-tone="bad">
      That failed: {error}
    </p>
  )
}

interface Action {
  /** The error message of the last action, if it failed. */
  readonly error: string | undefined
  readonly runAction: (request: () => Promise<unknown>) => void
}

export function useAction(): Action {
  const [error, setError] = useState<string>()
  const runAction: Action['runAction'] = (request) => {
    setError(undefined)
    request().catch(({ message }: Error) => setError(message))
  }
  return { error, runAction }
}
