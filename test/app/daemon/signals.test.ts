import { EventEmitter } from 'node:events'
import { Readable } from 'node:stream'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { handleSignals } from '../../../src/app/daemon/signals.ts'

afterEach(() => void vi.restoreAllMocks())

function startDaemon() {
  const exit = vi.fn<(code: number) => void>()
  const reload = vi.fn<() => void>()
  const daemon = Object.assign(new EventEmitter(), { exit })
  const stopSignal = handleSignals(daemon, { stdin: Readable.from([]) }, reload)

  const sendAt = (timeMs: number, signal: NodeJS.Signals): void => {
    vi.spyOn(performance, 'now').mockReturnValue(timeMs)
    daemon.emit(signal)
  }
  return { exit, reload, stopSignal, sendAt }
}

describe('the daemon', () => {
  test('stops gracefully if npm forwards the Ctrl-C that the terminal has delivered', () => {
    const { exit, stopSignal, sendAt } = startDaemon()
    sendAt(5000, 'SIGINT')
    sendAt(5050, 'SIGINT')

    expect(stopSignal.reason).toBe('SIGINT')
    expect(exit).not.toHaveBeenCalled()
  })

  test('exits at once if the user presses Ctrl-C again', () => {
    const { exit, sendAt } = startDaemon()
    for (const timeMs of [5000, 5300, 5600]) sendAt(timeMs, 'SIGINT')

    expect(exit.mock.calls).toEqual([[1]])
  })

  test.for([
    ['reloads', 'linux'],
    ['stops', 'win32'],
  ] as const)('%s on SIGHUP without a terminal on %s', ([action, platform]) => {
    vi.spyOn(process, 'platform', 'get').mockReturnValue(platform)
    const { reload, stopSignal, sendAt } = startDaemon()
    sendAt(5000, 'SIGHUP')

    expect(stopSignal.aborted).toBe(action === 'stops')
    expect(reload).toHaveBeenCalledTimes(action === 'reloads' ? 1 : 0)
  })
})
