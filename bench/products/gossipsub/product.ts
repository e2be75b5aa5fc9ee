import { resolve } from 'node:path'
import type { Product } from '../product.ts'

export const gossipsubBundle: string = resolve('node_modules/.cache/lampfield-bench/gossipsub.mjs')

/** A full mesh of libp2p with gossipsub, without cluster key, state or failure detection. */
export const bareGossipsub: Product = {
  encryption: 'noise',
  storedBy: 'none',
  supportsBursts: false,
  reportsFailure: false,

  async join(participant, onValue) {
    const { join } = (await import(gossipsubBundle)) as typeof import('./node.ts')
    return join(participant, onValue)
  },
}
