import { afterAll } from 'vitest'
import type { Lifetime } from '../lan.ts'

/** Ends with all tests of a file. Call it outside of tests and hooks. */
export function fileLifetime(): Lifetime {
  const cleanups: (() => void | Promise<void>)[] = []
  afterAll(async () => {
    for (const cleanup of cleanups.reverse()) await cleanup()
  })
  return { onTestFinished: (cleanup) => void cleanups.push(cleanup) }
}
