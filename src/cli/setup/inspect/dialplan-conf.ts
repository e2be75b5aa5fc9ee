/** The dialplan that Asterisk will have after its next reload, as extensions.conf shows it. */
import type { AsteriskConf, Place, Variable } from './asterisk-conf.ts'

export interface Step {
  /** A number or a pattern. */
  readonly extension: string
  readonly priority: number
  readonly place: Place
}

export class DialplanConf {
  /** The lines of each context. Asterisk merges sections with the same name. */
  readonly #lines = new Map<string, Variable[]>()

  constructor({ sections }: AsteriskConf) {
    for (const { name, variables } of sections) {
      this.#lines.set(name, [...this.#linesOf(name), ...variables])
    }
  }

  get contexts(): string[] {
    return [...this.#lines.keys()]
  }

  /** A context and all that it includes, in the order in which Asterisk searches them. */
  searchOrder(start: string): string[] {
    const order = new Set<string>()
    const visit = (context: string): void => {
      if (order.has(context)) return
      order.add(context)

      for (const { name, value } of this.#linesOf(context)) {
        // The times at which an include is active can follow its name.
        if (name === 'include') visit(value.replace(/\s*[,|].*/, ''))
      }
    }

    visit(start)
    return [...order]
  }

  /** The steps of a context, without those of its includes. */
  stepsOf(context: string): Step[] {
    const steps: Step[] = []
    let extension = ''
    let priority = 0

    for (const { name, value, place } of this.#linesOf(context)) {
      if (name !== 'exten' && name !== 'same') continue
      const fields = value.split(',').map((field) => field.trim())
      // A caller ID can follow the extension.
      if (name === 'exten') extension = fields.shift()!.replace(/\/.*/, '')

      const next = parsePriority(fields[0] ?? '', priority)
      if (next === undefined) continue
      priority = next
      steps.push({ extension, priority, place })
    }
    return steps
  }

  #linesOf(context: string): Variable[] {
    return this.#lines.get(context) ?? []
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

  const parts = extension.slice(1).match(/\[[^\]]*\]|[^-]/g) ?? []
  for (const [index, part] of parts.entries()) {
    const character = prefix[index]
    if (character === undefined || part === '.' || part === '!') return true
    if (!matchesCharacter(part, character)) return false
  }
  return false
}

const digitSets: Readonly<Record<string, string>> = { X: '0-9', Z: '1-9', N: '2-9' }

/** `part` is one position of a pattern: `5`, `X` or `[*2-4]`. */
function matchesCharacter(part: string, character: string): boolean {
  const set = digitSets[part.toUpperCase()] ?? part.replaceAll(/[[\]]/g, '')
  const ranges = [...set.matchAll(/(.)(?:-(.))?/g)]
  return ranges.some(([, first = '', last = first]) => first <= character && character <= last)
}
