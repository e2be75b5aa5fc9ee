/** Injects faults into the sync responses that a virtual server receives. */
import type { VirtualServer } from 'lampfield/testing'
import { withoutCompression } from './hostile-member.ts'

/** Makes one sync fail midway, after the server has received `partCount` more response parts. */
export function interruptSync(
  { network }: VirtualServer,
  partCount: number,
  onInterrupt = (): void => {},
): void {
  const request = network.request.bind(network)
  let partsLeft = partCount

  network.request = async function* (peer, data) {
    for await (const part of request(peer, data)) {
      partsLeft -= 1
      if (partsLeft === -1) {
        onInterrupt()
        throw new Error('its response was cut off')
      }
      yield part
    }
  }
}

/** Passes the parts of every later sync response through `change` before the server reads them. */
export function changeResponses(
  { network }: VirtualServer,
  change: (parts: Uint8Array[]) => readonly Uint8Array[],
): void {
  const request = network.request.bind(network)

  network.request = async function* (peer, data) {
    const parts: Uint8Array[] = []
    for await (const part of request(peer, withoutCompression(data))) parts.push(part)
    yield* change(parts)
  }
}

export function failSyncs(server: VirtualServer): void {
  changeResponses(server, () => {
    throw new Error('the stream was reset')
  })
}

/**
 * Truncates sync responses to their header, so the server learns what its peers have but gets no
 * data.
 */
export function keepOnlyHeaders(server: VirtualServer): void {
  changeResponses(server, (parts) => parts.slice(0, 1))
}
