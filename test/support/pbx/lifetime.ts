import { afterAll } from 'vitest'
import type { Lifetime } from '../lan.ts'

/** Ends with all tests of a file. Call it outside of tests and hooks. */
export function fileLifetime(): Lifetime {
  const ends: (() => void | Promise<void>)[] = []
  afterAll(async () => {
    for (const end of ends.reverse()) await end()
  })
  return { onTestFinished: (end) => void ends.push(end) }
}
