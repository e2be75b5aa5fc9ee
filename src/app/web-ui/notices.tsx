/** Tells the user how her actions have ended, wherever in the web UI she is by then. */
import { createContext, type JSX } from 'preact'
import { useContext, useRef, useState } from 'preact/hooks'
import { IsolatedText } from './marks.tsx'

const noticeDurationMs = 6000

export interface Notices {
  readonly notice: string
  readonly failures: readonly string[]
  /** Shows a message for a few seconds. */
  readonly showNotice: (message: string) => void
  /** Shows a banner until the user dismisses it. */
  readonly showFailure: (message: string) => void
  readonly dismissFailure: (message: string) => void
}

export const NoticesContext = createContext<Notices | undefined>(undefined)

export const useNotices = (): Notices => useContext(NoticesContext)!

/** Holds the value of `NoticesContext`. */
export function useNoticesState(): Notices {
  const [notice, setNotice] = useState('')
  const [failures, setFailures] = useState<readonly string[]>([])
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined)
  return {
    notice,
    failures,
    showNotice(message) {
      setNotice(message)
      clearTimeout(timer.current)
      timer.current = setTimeout(() => setNotice(''), noticeDurationMs)
    },
    showFailure: (message) => setFailures((shown) => [...new Set([...shown, message])]),
    dismissFailure: (message) => setFailures((shown) => shown.filter((each) => each !== message)),
  }
}

/** The banners are out of sight for a user who has scrolled down to the values. */
const scrollIntoView = (banner: HTMLElement | null): void =>
  banner?.scrollIntoView({ block: 'center' })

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
  <p role="alert" class="banner" data-tone="warn" ref={scrollIntoView}>
    <b>{title}</b> <IsolatedText>{message}</IsolatedText>{' '}
    <button type="button" onClick={onDismiss}>
      Dismiss
    </button>
  </p>
)
