/**
 * Tunes garbage collection to reduce the daemon's memory use, because the daemon often runs next to
 * Asterisk on a machine with only 1 GB of RAM.
 */
import { setFlagsFromString } from 'node:v8'

/**
 * Makes V8 collect garbage whenever the heap has grown by 60%. By default, V8 lets the heap grow to
 * several times the live data, which is hardly faster. A lower percentage saves little memory and
 * slows down bursts of updates. `--optimize-for-size` doubles the CPU time of such bursts.
 *
 * Call this after startup, because once a V8 flag has changed, Node.js stops using the precompiled
 * code for its built-in modules.
 */
export function keepHeapSmall(): void {
  if (process.versions['bun'] === undefined) setFlagsFromString('--heap-growing-percent=60')
}
