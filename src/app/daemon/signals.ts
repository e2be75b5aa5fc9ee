/** Decides which process signals stop the daemon, and which reload its configuration. */
import { isWindows } from '../user-io/platform.ts'
import type { Terminal } from '../user-io/terminal.ts'

/**
 * A stop signal this soon after the first is a duplicate. Where `sh` is bash, one Ctrl-C under
 * `npm start` or `npx` arrives twice: from the terminal, and forwarded by npm.
 */
const duplicateSignalMs = 500

interface SignalledProcess {
  on(signal: NodeJS.Signals, listener: () => void): unknown
  exit(code: number): void
}

/**
 * Installs the process signal handlers. Returns an `AbortSignal` that is aborted when the node
 * should stop, with the name of the process signal as its reason.
 */
export function handleSignals(
  process: SignalledProcess,
  terminal: Pick<Terminal, 'stdin'>,
  reload: () => void,
): AbortSignal {
  const stopController = new AbortController()
  let firstSignalAt: number | undefined
  const stop = (signal: NodeJS.Signals): void => {
    const now = performance.now()
    firstSignalAt ??= now
    // A second stop signal, such as a second Ctrl-C, exits immediately without a graceful stop.
    if (now - firstSignalAt > duplicateSignalMs) process.exit(1)
    stopController.abort(signal)
  }

  for (const signal of ['SIGINT', 'SIGTERM', 'SIGUSR2'] as const) {
    process.on(signal, () => stop(signal))
  }
  // SIGHUP normally requests a reload. In a terminal, and always on Windows, it means that the
  // window was closed, so stop the daemon instead.
  process.on('SIGHUP', () =>
    isWindows() || terminal.stdin.isTTY === true ? stop('SIGHUP') : reload(),
  )
  return stopController.signal
}
