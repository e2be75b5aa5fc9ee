export const sleep = (ms: number): Promise<void> =>
  new Promise((resolve) => setTimeout(resolve, ms))

/**
 * Polls until the condition holds, and throws after `limitMs`. The delay between polls is four
 * times the duration of the last one (at most 500 ms), so that an expensive condition, such as one
 * that spawns a process, leaves most of the CPU to the system under test.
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
    await sleep(Math.min(500, 10 + 4 * (performance.now() - startMs)))
  }
}

/** Polls the condition for `ms` milliseconds, and throws as soon as it is false. */
export async function expectThroughout(ms: number, condition: () => boolean): Promise<void> {
  for (const endMs = performance.now() + ms; performance.now() < endMs; await sleep(10)) {
    if (!condition()) {
      throw new Error(`this did not stay true for ${ms / 1000} s: ${String(condition)}`)
    }
  }
}
