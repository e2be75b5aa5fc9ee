/** The field of the value editor that sets, changes or removes an expiry time. */
import type { JSX } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'

/** Without a maximum, the field takes six digits for the year, and swallows the typed hour. */
const latestTime = '9999-12-31T23:59'

interface ExpiryFieldProps {
  readonly expiresAt: number | undefined
  readonly onChange: (expiresAt: number | undefined) => void
}

export function ExpiryField({ expiresAt, onChange }: ExpiryFieldProps): JSX.Element {
  const inputRef = useRef<HTMLInputElement>(null)
  // A half-typed time has no value. Writing what the field has itself reported would erase it.
  useLayoutEffect(() => {
    const input = inputRef.current!
    if (parseLocalTime(input.value) !== expiresAt) input.value = toLocalTime(expiresAt)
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
          max={latestTime}
          onInput={({ currentTarget }) => onChange(parseLocalTime(currentTarget.value))}
        />
      </label>
      <button type="button" onClick={removeExpiry}>
        Never
      </button>
    </div>
  )
}

const parseLocalTime = (text: string): number | undefined =>
  text === '' ? undefined : new Date(text).getTime()

/** Formats a time for the field, in the browser's time zone and without seconds. */
function toLocalTime(time: number | undefined): string {
  if (time === undefined) return ''
  const offsetMs = new Date(time).getTimezoneOffset() * 60_000
  return new Date(time - offsetMs).toISOString().slice(0, 16)
}
