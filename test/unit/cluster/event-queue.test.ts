import { describe, expect, test, vi } from 'vitest'
import { EventQueue, type Work } from '../../../src/cluster/event-queue.ts'
import { VirtualClock } from '../../../src/testing/virtual-clock.ts'

const failure = new TypeError('a bug')
const fail = (): never => {
  throw failure
}

function* stepsOf(...steps: (() => void)[]): Work {
  for (const step of steps) {
    step()
    yield true
  }
}

/** Each event is a function, which the handler calls. */
function newQueue() {
  const clock = new VirtualClock()
  const onError = vi.fn()
  const queue = new EventQueue<() => void>(clock, { onEvent: (event) => event(), onError })
  return { clock, queue, onError, later: vi.fn() }
}

describe('the event queue', () => {
  test('reports an event that throws, and handles the next one', () => {
    const { queue, onError, later } = newQueue()
    queue.emit(fail)
    queue.emit(later)
    queue.flush()

    expect(onError).toHaveBeenCalledExactlyOnceWith(failure)
    expect(later).toHaveBeenCalledOnce()
  })

  test('reports work that throws, and runs the next one', () => {
    const { queue, onError, later } = newQueue()
    queue.run(stepsOf(fail))
    queue.run(stepsOf(later))
    queue.flush()

    expect(onError).toHaveBeenCalledExactlyOnceWith(failure)
    expect(later).toHaveBeenCalledOnce()
  })

  test('gives the error of awaited work only to its caller', async () => {
    const { queue, onError } = newQueue()
    await expect(queue.finish(stepsOf(fail))).rejects.toBe(failure)
    expect(onError).not.toHaveBeenCalled()
  })

  test('ends paused work when it stops', async () => {
    const { clock, queue, later } = newQueue()
    const finished = queue.finish(stepsOf(() => {}, later))
    queue.flush()
    queue.stop()

    await expect(finished).rejects.toMatchObject({ code: 'not-running' })
    await clock.advance(100)
    expect(later).not.toHaveBeenCalled()
  })

  test('drops events and work after it has stopped', async () => {
    const { clock, queue, later } = newQueue()
    queue.stop()
    queue.emit(later)

    await expect(queue.finish(stepsOf(later))).rejects.toMatchObject({ code: 'not-running' })
    await clock.advance(100)
    expect(later).not.toHaveBeenCalled()
  })
})
