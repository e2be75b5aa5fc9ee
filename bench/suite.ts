import type { Product } from './products/product.ts'
import type { Result } from './report.ts'

/** What a suite needs, and where its samples go. */
export interface Bench {
  /** The built entry file of Lampfield. */
  readonly lampfield: string
  /** With which it is compared. */
  readonly products: readonly (readonly [name: string, product: Product])[]
  /** Measures have their unit in brackets. */
  add(measure: string, row: string, ...samples: readonly number[]): void
  progress(text: string): void
  /** A product that cannot be measured. */
  leaveOut(product: string, reason: string): void
}

export interface Suite {
  readonly title: string
  readonly about?: Result['about']
  /** Its rows are points on a curve. */
  readonly isCurve?: boolean
  run(bench: Bench): Promise<void>
}
