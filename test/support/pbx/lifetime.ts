import { afterAll } from 'vitest'
import type { Lifetime } from '../lan.ts'

/**
 * Returns a `Lifetime` whose cleanups run after all tests of the file. Call it outside tests and
 * hooks.
 */
export function fileLifetime(): Lifetime {
  const cleanups: (() => void | Promise<void>)[] = []
  afterAll(async () => {
    for (const cleanup of cleanups.reverse()) await cleanup()
  })
  return { onTestFinished: (cleanup) => void cleanups.push(cleanup) }
}
