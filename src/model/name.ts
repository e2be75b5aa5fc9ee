/**
 * Longer than any name that Asterisk makes itself (79 bytes). Names that arrive over SIP can be
 * longer.
 */
export const nameMaxBytes = 512

/** States what is wrong with the name of a device, mailbox or other key, or returns undefined. */
export function nameFault(name: unknown, maxBytes: number = nameMaxBytes): string | undefined {
  if (typeof name !== 'string' || name === '') return 'a name must not be empty'
  // Nearly all names are plain ASCII.
  if (name.length <= maxBytes && /^[ -~]+$/.test(name)) return undefined
  if (name.length > maxBytes || Buffer.byteLength(name) > maxBytes) {
    return `a name has at most ${maxBytes} bytes`
  }
  // Control characters and line separators could forge lines in a listing or a log.
  if (/[\p{Cc}\u2028\u2029]/u.test(name)) return 'a name must not contain control characters'
  return name.isWellFormed() ? undefined : 'a name must be well-formed Unicode'
}

/**
 * A test for names that match one of the patterns. `*` matches any string; case matters, as in
 * Asterisk.
 */
export function matcher(...patterns: readonly string[]): (name: string) => boolean {
  if (patterns.includes('*')) return () => true
  if (patterns.length === 0) return () => false
  const parts = patterns.map((pattern) => pattern.split('*'))
  return (name) => parts.some((pieces) => matches(name, pieces))
}

/** Whether it can match more than itself. */
export const isPattern = (name: string): boolean => name.includes('*')

/** Searches the pieces from left to right and never goes back, so that no pattern is slow. */
function matches(name: string, pieces: readonly string[]): boolean {
  const first = pieces[0] ?? ''
  const last = pieces.at(-1) ?? ''
  if (pieces.length === 1) return name === first
  const end = name.length - last.length
  let from = first.length
  if (end < from || !name.startsWith(first) || !name.endsWith(last)) return false
  for (const piece of pieces.slice(1, -1)) {
    const found = name.indexOf(piece, from)
    if (found < 0 || found + piece.length > end) return false
    from = found + piece.length
  }
  return true
}

/**
 * Whether people or programs set the state of this device, and not a channel driver. Asterisk reads
 * the prefix in any case.
 */
export const isCustom = (device: string): boolean => /^custom:./i.test(device)

/** A string as one word of a shell command, quoted only if it must be. */
export const shellWord = (text: string): string =>
  /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`
