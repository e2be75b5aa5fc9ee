/** Validation, glob matching and shell quoting for keys and other names. */

/** The maximum length of a key, in bytes. */
export const maxNameBytes = 512

/**
 * Returns an error message if a key or another name is invalid. The message
 * refers to the input as `noun`.
 */
export function nameErrorMessage(
  name: unknown,
  maxBytes: number = maxNameBytes,
  noun: 'name' | 'key' | 'value' = 'name',
): string | undefined {
  if (typeof name !== 'string' || name === '') return `a ${noun} must not be empty`
  // Fast path: nearly all names are printable ASCII.
  if (name.length <= maxBytes && /^[ -~]+$/.test(name)) return undefined
  if (name.length > maxBytes || Buffer.byteLength(name) > maxBytes) {
    return `a ${noun} has at most ${maxBytes} bytes`
  }
  // Reject control characters and line separators, which could be used to forge lines in a listing
  // or a log.
  if (/[\p{Cc}\u2028\u2029]/u.test(name)) return `a ${noun} must not contain control characters`
  return name.isWellFormed() ? undefined : `a ${noun} must be well-formed Unicode`
}

/**
 * Returns a function that tests whether a name matches any of the glob patterns. `*` matches any
 * string, and matching is case-sensitive.
 */
export function createGlobMatcher(...patterns: readonly string[]): (name: string) => boolean {
  if (patterns.includes('*')) return () => true
  if (patterns.length === 0) return () => false
  const splitPatterns = patterns.map((pattern) => pattern.split('*'))
  return (name) => splitPatterns.some((literals) => matchesGlob(name, literals))
}

export const isGlobPattern = (name: string): boolean => name.includes('*')

/**
 * Matches a name against a glob pattern that has been split at each `*`. The literals are searched
 * for from left to right without backtracking, so that no pattern can make matching slow.
 */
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

/** Formats a string as a single shell argument, quoting it only when necessary. */
export const shellQuote = (text: string): string =>
  /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`
