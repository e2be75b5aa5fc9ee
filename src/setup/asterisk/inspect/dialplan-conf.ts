/** The dialplan that Asterisk will have after its next reload, as extensions.conf shows it. */
import type { AsteriskConf, SourceLocation, Variable } from './asterisk-conf.ts'

export interface DialplanStep {
  /** A number or a pattern. */
  readonly extension: string
  readonly priority: number
  readonly location: SourceLocation
}

export class DialplanConf {
  /** The lines of each context. Asterisk merges sections with the same name. */
  readonly #linesByContext = new Map<string, Variable[]>()

  constructor({ sections }: AsteriskConf) {
    for (const { name, variables } of sections) {
      this.#linesByContext.set(name, [...this.#linesOf(name), ...variables])
    }
  }

  get contexts(): string[] {
    return [...this.#linesByContext.keys()]
  }

  /** A context and all that it includes, in the order in which Asterisk searches them. */
  searchOrder(startContext: string): string[] {
    const order = new Set<string>()
    const visit = (context: string): void => {
      if (order.has(context)) return
      order.add(context)

      for (const { name, value } of this.#linesOf(context)) {
        // The times at which an include is active can follow its name.
        if (name === 'include') visit(value.replace(/\s*[,|].*/, ''))
      }
    }

    visit(startContext)
    return [...order]
  }

  /** The steps of a context, without those of its includes. */
  stepsOf(context: string): DialplanStep[] {
    const steps: DialplanStep[] = []
    let extension = ''
    let priority = 0

    for (const { name, value, location } of this.#linesOf(context)) {
      if (name !== 'exten' && name !== 'same') continue
      const fields = value.split(',').map((field) => field.trim())
      // A caller ID can follow the extension.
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

/** Reads `4`, `n` or `n(label)`. Undefined for a hint. */
function parsePriority(text: string, previous: number): number | undefined {
  if (/^n(ext)?\b/.test(text)) return previous + 1
  return /^\d/.test(text) ? Number.parseInt(text) : undefined
}

/** Whether an extension matches any number that begins with the prefix and is longer than it. */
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

/** `part` is one position of a pattern: `5`, `X` or `[*2-4]`. */
function matchesCharacter(token: string, character: string): boolean {
  const characterSet = digitSets[token.toUpperCase()] ?? token.replaceAll(/[[\]]/g, '')
  const ranges = [...characterSet.matchAll(/(.)(?:-(.))?/g)]
  return ranges.some(([, first = '', last = first]) => first <= character && character <= last)
}
