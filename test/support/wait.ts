export const sleep = (ms: number): Promise<void> =>
  new Promise((resolve) => setTimeout(resolve, ms))

/**
 * Waits until the condition holds. One that starts a program gets at most a third of the time, and
 * leaves the rest to what it waits for.
 */
export async function until(
  condition: () => boolean | Promise<boolean>,
  limitMs = 60_000,
): Promise<void> {
  const endMs = performance.now() + limitMs
  for (let startMs = performance.now(); !(await condition()); startMs = performance.now()) {
    if (performance.now() > endMs) {
      throw new Error(`this did not come true within ${limitMs / 1000} s: ${String(condition)}`)
    }
    await sleep(Math.min(500, 10 + 2 * (performance.now() - startMs)))
  }
}

/** Checks that the condition holds all the time. */
export async function expectThroughout(ms: number, condition: () => boolean): Promise<void> {
  for (const endMs = performance.now() + ms; performance.now() < endMs; await sleep(10)) {
    if (!condition()) {
      throw new Error(`this did not stay true for ${ms / 1000} s: ${String(condition)}`)
    }
  }
}
