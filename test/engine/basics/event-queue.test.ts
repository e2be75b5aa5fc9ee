import { describe, expect, test, vi } from 'vitest'
import { EventQueue, type Work } from '../../../src/engine/basics/event-queue.ts'
import { VirtualClock } from '../../../src/testing/virtual-clock.ts'

const failure = new TypeError('a bug')
const fail = (): never => {
  throw failure
}

function* createWork(...steps: (() => void)[]): Work {
  for (const step of steps) {
    step()
    yield true
  }
}

/** Creates a queue whose events are functions. Handling an event calls the function. */
function createQueue() {
  const clock = new VirtualClock()
  const onError = vi.fn()
  const queue = new EventQueue<() => void>(clock, { onEvent: (event) => event(), onError })
  return { clock, queue, onError, laterTask: vi.fn() }
}

describe('the event queue', () => {
  test('reports an event that throws, and handles the next one', () => {
    const { queue, onError, laterTask } = createQueue()
    queue.emit(fail)
    queue.emit(laterTask)
    queue.flush()

    expect(onError).toHaveBeenCalledExactlyOnceWith(failure)
    expect(laterTask).toHaveBeenCalledOnce()
  })

  test('reports work that throws, and runs the next one', () => {
    const { queue, onError, laterTask } = createQueue()
    queue.run(createWork(fail))
    queue.run(createWork(laterTask))
    queue.flush()

    expect(onError).toHaveBeenCalledExactlyOnceWith(failure)
    expect(laterTask).toHaveBeenCalledOnce()
  })

  test('gives the error of awaited work only to its caller', async () => {
    const { queue, onError } = createQueue()
    await expect(queue.runToCompletion(createWork(fail))).rejects.toBe(failure)
    expect(onError).not.toHaveBeenCalled()
  })

  test('cancels paused work when it stops', async () => {
    const { clock, queue, laterTask } = createQueue()
    const finished = queue.runToCompletion(createWork(() => {}, laterTask))
    queue.flush()
    queue.stop()

    await expect(finished).rejects.toMatchObject({ code: 'not-running' })
    await clock.advance(100)
    expect(laterTask).not.toHaveBeenCalled()
  })

  test('drops events and work after it has stopped', async () => {
    const { clock, queue, laterTask } = createQueue()
    queue.stop()
    queue.emit(laterTask)

    await expect(queue.runToCompletion(createWork(laterTask))).rejects.toMatchObject({
      code: 'not-running',
    })
    await clock.advance(100)
    expect(laterTask).not.toHaveBeenCalled()
  })
})
