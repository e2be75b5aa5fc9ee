/**
 * Models the contexts, includes and extensions in extensions.conf, so that `lampfield asterisk
 * setup` can check whether the dialplan that it generates would override an existing extension.
 */
import type { AsteriskConf, SourceLocation, Variable } from './asterisk-conf.ts'

export interface DialplanStep {
  /** The extension that this step belongs to: a number, or a pattern such as `_X.`. */
  readonly extension: string
  readonly priority: number
  readonly location: SourceLocation
}

export class DialplanConf {
  /**
   * The configuration lines of each dialplan context. Sections with the same name are merged, as in
   * Asterisk.
   */
  readonly #linesByContext = new Map<string, Variable[]>()

  constructor({ sections }: AsteriskConf) {
    for (const { name, variables } of sections) {
      this.#linesByContext.set(name, [...this.#linesOf(name), ...variables])
    }
  }

  get contexts(): string[] {
    return [...this.#linesByContext.keys()]
  }

  /**
   * Returns a context and all contexts that it includes, directly or not, in the order in which
   * Asterisk searches them.
   */
  searchOrder(startContext: string): string[] {
    const order = new Set<string>()
    const visit = (context: string): void => {
      if (order.has(context)) return
      order.add(context)

      for (const { name, value } of this.#linesOf(context)) {
        // Strip the optional time restriction that can follow the included context's name.
        if (name === 'include') visit(value.replace(/\s*[,|].*/, ''))
      }
    }

    visit(startContext)
    return [...order]
  }

  /** Returns the dialplan steps defined directly in a context, ignoring included contexts. */
  stepsOf(context: string): DialplanStep[] {
    const steps: DialplanStep[] = []
    let extension = ''
    let priority = 0

    for (const { name, value, location } of this.#linesOf(context)) {
      if (name !== 'exten' && name !== 'same') continue
      const fields = value.split(',').map((field) => field.trim())
      // Strip the optional caller ID filter from the extension, as in `100/5551234`.
      if (name === 'exten') extension = fields.shift()!.replace(/\/.*/, '')

      const nextPriority = parsePriority(fields[0] ?? '', priority)
      if (nextPriority === undefined) continue
      priority = nextPriority
      steps.push({ extension, priority, location })
    }
    return steps
  }

  #linesOf(context: string): Variable[] {
    return this.#linesByContext.get(context) ?? []
  }
}

/** Parses a dialplan priority such as `4`, `n` or `n(label)`. Returns undefined for `hint`. */
function parsePriority(text: string, previous: number): number | undefined {
  if (/^n(ext)?\b/.test(text)) return previous + 1
  return /^\d/.test(text) ? Number.parseInt(text) : undefined
}

/**
 * Whether a dialplan extension or pattern can match a number that starts with `prefix` and is
 * longer than `prefix`.
 */
export function matchesLongerThan(extension: string, prefix: string): boolean {
  if (!extension.startsWith('_')) {
    const number = extension.replaceAll('-', '')
    return number.startsWith(prefix) && number !== prefix
  }

  const tokens = extension.slice(1).match(/\[[^\]]*\]|[^-]/g) ?? []
  for (const [index, token] of tokens.entries()) {
    const character = prefix[index]
    if (character === undefined || token === '.' || token === '!') return true
    if (!matchesCharacter(token, character)) return false
  }
  return false
}

const digitSets: Readonly<Record<string, string>> = { X: '0-9', Z: '1-9', N: '2-9' }

/**
 * Whether one position of a dialplan pattern, such as `5`, `X` or `[*2-4]`, matches a character.
 */
function matchesCharacter(token: string, character: string): boolean {
  const characterSet = digitSets[token.toUpperCase()] ?? token.replaceAll(/[[\]]/g, '')
  const ranges = [...characterSet.matchAll(/(.)(?:-(.))?/g)]
  return ranges.some(([, first = '', last = first]) => first <= character && character <= last)
}
