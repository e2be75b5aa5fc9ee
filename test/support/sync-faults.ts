/** Faults of the syncs of a virtual server. */
import type { VirtualServer } from 'lampfield/testing'

/** The response that the server is reading breaks off after this many more parts, once. */
export function cutOffSync(
  { network }: VirtualServer,
  parts: number,
  onCut = (): void => {},
): void {
  const request = network.request.bind(network)
  let partsLeft = parts

  network.request = async function* (peer, data) {
    for await (const part of request(peer, data)) {
      partsLeft -= 1
      if (partsLeft === -1) {
        onCut()
        throw new Error('its response was cut off')
      }
      yield part
    }
  }
}
