/**
 * Longer than any name that Asterisk makes itself (79 bytes). Names that arrive over SIP can be
 * longer.
 */
export const maxNameBytes = 512

/** States what is wrong with the name of a device, mailbox or other key, or returns undefined. */
export function nameErrorMessage(
  name: unknown,
  maxBytes: number = maxNameBytes,
): string | undefined {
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
export function createGlobMatcher(...patterns: readonly string[]): (name: string) => boolean {
  if (patterns.includes('*')) return () => true
  if (patterns.length === 0) return () => false
  const splitPatterns = patterns.map((pattern) => pattern.split('*'))
  return (name) => splitPatterns.some((literals) => matchesGlob(name, literals))
}

/** Whether it can match more than itself. */
export const isGlobPattern = (name: string): boolean => name.includes('*')

/** Searches the pieces from left to right and never goes back, so that no pattern is slow. */
function matchesGlob(name: string, literals: readonly string[]): boolean {
  const prefix = literals[0] ?? ''
  const suffix = literals.at(-1) ?? ''
  if (literals.length === 1) return name === prefix
  const suffixStart = name.length - suffix.length
  let searchFrom = prefix.length
  if (suffixStart < searchFrom || !name.startsWith(prefix) || !name.endsWith(suffix)) return false
  for (const literal of literals.slice(1, -1)) {
    const matchIndex = name.indexOf(literal, searchFrom)
    if (matchIndex < 0 || matchIndex + literal.length > suffixStart) return false
    searchFrom = matchIndex + literal.length
  }
  return true
}

/**
 * Whether people or programs set the state of this device, and not a channel driver. Asterisk reads
 * the prefix in any case.
 */
export const isCustomDevice = (device: string): boolean => /^custom:./i.test(device)

/** A string as one word of a shell command, quoted only if it must be. */
export const shellQuote = (text: string): string =>
  /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`
