/**
 * The modal frame that all of the web UI's dialogs share, and helpers for showing a failed request
 * in a dialog.
 */
import type { ComponentChildren, JSX } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { describeFailure } from '../data/api.ts'
import { listSurroundings, restoreFocus } from '../focus.ts'
import { useNotices } from '../notices.tsx'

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
    const aroundOpener = listSurroundings(document.activeElement)
    dialogRef.current!.showModal()

    // The browser restores the focus only if the dialog is closed, and not if it is removed.
    return () => queueMicrotask(() => restoreFocus(aroundOpener))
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
      onClickCapture={ignoreSecondClick}
      onKeyDownCapture={(event) => event.repeat && isPress(event) && ignore(event)}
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

const ignoreSecondClick = (event: MouseEvent): unknown => event.detail > 1 && ignore(event)

const isInDialog = (element: Element): boolean => element.closest('dialog') !== null

let wasFirstClickInDialog = false

/** Handles all clicks of the page, and ignores the rest of a double click that began in a dialog. */
export function ignoreClickThrough(event: MouseEvent): void {
  if (event.detail <= 1) wasFirstClickInDialog = isInDialog(event.target as Element)
  else if (wasFirstClickInDialog) ignore(event)
}

const isPress = ({ key, target }: KeyboardEvent): boolean =>
  key === 'Enter' || (key === ' ' && target instanceof HTMLButtonElement)

/**
 * The second click of a double click, or the repetition of a held key, would hit whatever the first
 * one has made appear, or whatever was behind a dialog that it has closed.
 */
function ignore(event: Event): void {
  event.preventDefault()
  event.stopPropagation()
}

export function ErrorMessage({ error }: { readonly error: Error | undefined }): JSX.Element | null {
  if (error === undefined) return null
  return (
    <p class="rule" role="alert" data-tone="bad">
      {describeFailure(error)}
    </p>
  )
}

interface Action {
  /** The error of the last action, if it failed. */
  readonly error: Error | undefined
  readonly isRunning: boolean
  /**
   * Runs an action after the earlier ones have ended. If the user closes the dialog before the action
   * fails, a banner shows the error after the `description`, such as "You deleted desk/100."
   */
  readonly runAction: (description: string, request: () => Promise<unknown>) => void
  /** Whether the user has closed the dialog since, so that another one may be open. */
  readonly isClosed: () => boolean
}

export function useAction(): Action {
  const { showFailure } = useNotices()
  const [error, setError] = useState<Error>()
  const [pendingCount, setPendingCount] = useState(0)
  const queueRef = useRef<Promise<unknown>>(Promise.resolve())
  const isClosedRef = useRef(false)
  useLayoutEffect(() => () => void (isClosedRef.current = true), [])

  const runAction: Action['runAction'] = (description, request) => {
    setPendingCount((count) => count + 1)
    queueRef.current = queueRef.current
      .then(() => {
        setError(undefined)
        return request()
      })
      .catch((failure: Error) => {
        if (isClosedRef.current) showFailure(`${description} ${describeFailure(failure)}`)
        else setError(failure)
      })
      .finally(() => setPendingCount((count) => count - 1))
  }
  return { error, isRunning: pendingCount > 0, runAction, isClosed: () => isClosedRef.current }
}
