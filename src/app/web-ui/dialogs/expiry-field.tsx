/** The field of the value editor that sets, changes or removes an expiry time. */
import type { JSX } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'

interface ExpiryFieldProps {
  readonly expiresAt: number | undefined
  readonly onChange: (expiresAt: number | undefined) => void
}

export function ExpiryField({ expiresAt, onChange }: ExpiryFieldProps): JSX.Element {
  const inputRef = useRef<HTMLInputElement>(null)
  // A half-typed time has no value, so writing to the focused field would erase it.
  useLayoutEffect(() => {
    const input = inputRef.current!
    if (input !== document.activeElement) input.value = toLocalTime(expiresAt)
  }, [expiresAt])

  const removeExpiry = (): void => {
    inputRef.current!.value = ''
    onChange(undefined)
  }
  return (
    <div class="expiry">
      <label>
        Expires <small>{expiresAt === undefined ? 'never' : ''}</small>
        <input
          ref={inputRef}
          type="datetime-local"
          onInput={({ currentTarget: { value } }) =>
            onChange(value === '' ? undefined : new Date(value).getTime())
          }
        />
      </label>
      <button type="button" onClick={removeExpiry}>
        Never
      </button>
    </div>
  )
}

/** Formats a time for the field, in the browser's time zone and without seconds. */
function toLocalTime(time: number | undefined): string {
  if (time === undefined) return ''
  const offsetMs = new Date(time).getTimezoneOffset() * 60_000
  return new Date(time - offsetMs).toISOString().slice(0, 16)
}
