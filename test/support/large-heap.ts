/**
 * V8 flags that start with a large heap, so that simulations spend less time in garbage
 * collection.
 */
export const largeHeap: string[] = [
  '--min-semi-space-size=128',
  '--max-semi-space-size=128',
  '--initial-old-space-size=1536',
  '--single-threaded-gc',
]
