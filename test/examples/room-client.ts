/**
 * Plays the users and the load balancer of `room-server.ts`. Each request goes to the next server
 * that responds, and prints a line with its room, the owner or `failed`, and its milliseconds.
 */
import { setTimeout as sleep } from 'node:timers/promises'

const urls = process.argv.slice(2)
/** Leaves time to detect a failure. */
const requestTimeoutMs = 10_000
const attemptTimeoutMs = 1000

async function requestRoom(room: string, firstIndex: number): Promise<void> {
  const startedAt = performance.now()
  let owner = 'failed'
  for (let index = firstIndex; performance.now() < startedAt + requestTimeoutMs; index += 1) {
    const signal = AbortSignal.timeout(attemptTimeoutMs)
    const response = await fetch(`${urls[index % urls.length]}/${room}`, { signal }).catch(() => {})
    if (response?.ok === true) {
      owner = await response.text()
      break
    }
    await sleep(20)
  }
  console.log(room, owner, Math.round(performance.now() - startedAt))
}

// The process exits once its pending requests have ended.
const stopping = new AbortController()
process.on('SIGTERM', () => stopping.abort())

for (let count = 0; !stopping.signal.aborted; count += 1) {
  // Every other request opens a new room, and so needs a leader.
  void requestRoom(count % 2 === 0 ? `new${count}` : `lobby${count % 10}`, count)
  await sleep(50)
}
