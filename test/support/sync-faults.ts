/** Faults of the syncs of a virtual server. */
import type { VirtualServer } from 'lampfield/testing'
import { withoutCompression } from './hostile-member.ts'

/** The response that the server is reading breaks off after this many more parts, once. */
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

/** From now on the server reads other parts in place of those of each response. */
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

/** The server learns what its neighbours have, and gets none of it. */
export function keepOnlyHeaders(server: VirtualServer): void {
  changeResponses(server, (parts) => parts.slice(0, 1))
}
