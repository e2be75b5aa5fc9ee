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
  /** Whether the dialog holds text that a stray click on the backdrop must not discard. */
  readonly hasUnsavedInput?: boolean
  readonly children: ComponentChildren
}

export function Dialog({
  id,
  title,
  onClose,
  hasUnsavedInput,
  children,
}: DialogProps): JSX.Element {
  const dialogRef = useRef<HTMLDialogElement>(null)
  const pressedRef = useRef<EventTarget | null>(null)
  useEffect(() => {
    const opener = document.activeElement as HTMLElement
    const list = opener.closest('ul')
    dialogRef.current!.showModal()

    // The browser restores the focus only if the dialog is closed, and not if it is removed.
    const restoreFocus = (): void => {
      if (document.activeElement === document.body) (opener.isConnected ? opener : list)?.focus()
    }
    return () => queueMicrotask(restoreFocus)
  }, [])

  // Only the backdrop has the <dialog> element itself as its target, because the inner <div> covers
  // the dialog's whole area. A text selection that ends on the backdrop is a click there too.
  const closeIfOnBackdrop = ({ target }: MouseEvent): void => {
    const isOnBackdrop = target === dialogRef.current && pressedRef.current === target
    if (isOnBackdrop && !hasUnsavedInput) dialogRef.current!.close()
  }
  return (
    <dialog
      id={id}
      ref={dialogRef}
      aria-labelledby={`${id}-title`}
      onClose={onClose}
      onPointerDown={({ target }) => (pressedRef.current = target)}
      onClickCapture={(event) => event.detail > 1 && ignore(event)}
      onKeyDownCapture={(event) => event.repeat && event.key === 'Enter' && ignore(event)}
      onClick={closeIfOnBackdrop}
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

/**
 * The second click of a double click, or the repetition of a held key, would hit whatever the first
 * one has made appear.
 */
function ignore(event: Event): void {
  event.preventDefault()
  event.stopPropagation()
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
  readonly isRunning: boolean
  /** Does nothing while another action is running. */
  readonly runAction: (request: () => Promise<unknown>) => void
}

export function useAction(): Action {
  const [error, setError] = useState<string>()
  const [isRunning, setRunning] = useState(false)
  const runAction: Action['runAction'] = (request) => {
    if (isRunning) return
    setError(undefined)
    setRunning(true)
    void request()
      .catch(({ message }: Error) => setError(message))
      .finally(() => setRunning(false))
  }
  return { error, isRunning, runAction }
}
