import { resolve } from 'node:path'
import type { Product } from '../product.ts'

export const gossipsubFile: string = resolve('node_modules/.cache/lampfield-bench/gossipsub.mjs')

/**
 * Benchmark adapter for a full mesh of plain libp2p nodes with gossipsub. Unlike Lampfield, it has
 * no cluster key, stored state or failure detection.
 */
export const bareGossipsub: Product = {
  encryption: 'noise',
  storedBy: 'none',
  supportsBursts: false,
  reportsFailure: false,

  async join(participant, onValue) {
    const { join } = (await import(gossipsubFile)) as typeof import('./node.ts')
    return join(participant, onValue)
  },
}
