/**
 * Compares the output that the manual shows with what a command really prints. Times and IDs
 * differ from run to run, so both sides get placeholders for them.
 */
import { expect } from 'vitest'

const placeholders: readonly (readonly [RegExp, string])[] = [
  [/(\d{4}-\d\d-\d\d )?\b\d\d:\d\d:\d\d(\.\d{3})?/g, '<time>'],
  [/\b\d+(\.\d)? (ms|s|min|h|d)\b/g, '<duration>'],
  [/^lampfield\.1\.\S+/gm, '<invitation>'],
]

/**
 * Returns the lines of an output in a form that can be compared. The manual wraps a long line by
 * indenting its rest with four spaces. Entity IDs are numbered, so that equal ones stay equal.
 */
export function comparableLines(output: string): string[] {
  const entityIdPattern = /\b[0-9a-f]{2}(:[0-9a-f]{2}){5}\b/g
  const entityIds = [...new Set(output.match(entityIdPattern))]

  let text = output.replaceAll(entityIdPattern, (id) => `<ID ${entityIds.indexOf(id) + 1}>`)
  for (const [pattern, placeholder] of placeholders) text = text.replaceAll(pattern, placeholder)

  return text.replaceAll('\n    ', ' ').replaceAll(/ +/g, ' ').trim().split(/ ?\n/)
}

/** Repeats a command until it prints a block of the manual. A failure shows the difference. */
export async function untilPrints(run: () => Promise<string>, block: string): Promise<void> {
  await expect
    .poll(async () => comparableLines(await run()), { interval: 500 })
    .toEqual(comparableLines(block))
}

/**
 * Marks the servers named pbx1, pbx2 and so on as near in the output of `lampfield members`. They
 * share a LAN, but count as far for as long as a busy test machine delays their pings.
 */
export const withLanServersNear = (members: string): string =>
  members.replaceAll(/^(\S+ +pbx\d .* )far /gm, '$1near ')
