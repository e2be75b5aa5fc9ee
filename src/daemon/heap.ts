/** The daemon shares its machine with Asterisk, and many such machines have 1 GB of memory. */
import { setFlagsFromString } from 'node:v8'

/**
 * Makes V8 collect garbage when the heap has grown by 60 %. By default it lets the heap grow to
 * several times its content, which saves little time. A lower figure saves little memory and
 * slows down bursts, and `--optimize-for-size` doubles their CPU time.
 *
 * Call it after the start: with a changed flag, Node.js no longer uses the compiled code that it
 * brings for its own modules.
 */
export function keepHeapSmall(): void {
  if (process.versions['bun'] === undefined) setFlagsFromString('--heap-growing-percent=60')
}
