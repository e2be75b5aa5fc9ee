/** Tells the user how her actions have ended, wherever in the web UI she is by then. */
import { createContext, type JSX } from 'preact'
import { useContext, useRef, useState } from 'preact/hooks'
import { IsolatedText } from './marks.tsx'

const noticeDurationMs = 6000

/**
 * Words a notice. The argument names the servers that a change cannot reach now. It can change
 * while the notice is shown, because the node takes seconds to notice that it is cut off.
 */
type Notice = (lateFollowers: string | undefined) => string

export interface Notices {
  readonly notice: Notice | undefined
  readonly failures: readonly string[]
  /** Shows a message for a few seconds. */
  readonly showNotice: (message: string) => void
  /** Confirms a change that all servers share, and names those that are absent. */
  readonly showSharedChange: (message: string) => void
  /** Shows a banner until the user dismisses it. */
  readonly showFailure: (message: string) => void
  readonly dismissFailure: (message: string) => void
}

export const NoticesContext = createContext<Notices | undefined>(undefined)

export const useNotices = (): Notices => useContext(NoticesContext)!

/** Holds the value of `NoticesContext`. */
export function useNoticesState(): Notices {
  const [notice, setNotice] = useState<Notice>()
  const [failures, setFailures] = useState<readonly string[]>([])
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined)
  const show = (next: Notice): void => {
    setNotice(() => next)
    clearTimeout(timer.current)
    timer.current = setTimeout(() => setNotice(undefined), noticeDurationMs)
  }
  return {
    notice,
    failures,
    showNotice: (message) => show(() => message),
    showSharedChange: (message) => show((lateFollowers = '') => `${message}. ${lateFollowers}`),
    showFailure: (message) => setFailures((shown) => [...new Set([message, ...shown])]),
    dismissFailure: (message) => setFailures((shown) => shown.filter((each) => each !== message)),
  }
}

interface DismissibleBannerProps {
  readonly title: string
  readonly message: string
  readonly onDismiss: () => void
}

export const DismissibleBanner = ({
  title,
  message,
  onDismiss,
}: DismissibleBannerProps): JSX.Element => (
  <p role="alert" class="banner" data-tone="warn">
    <b>{title}</b> <IsolatedText>{message}</IsolatedText>{' '}
    <button type="button" onClick={onDismiss}>
      Dismiss
    </button>
  </p>
)
