/** The dialplan that Asterisk has loaded. */
import { runAsteriskCommand } from '../../subprocess.ts'

export interface Extension {
  readonly name: string
  readonly hint: string | undefined
  /** The application of each priority. */
  readonly applications: ReadonlyMap<number, string>
}

export interface DialplanHint {
  readonly extension: string
  readonly context: string
  readonly hint: string
}

/** A feature code of FreePBX such as `**`, which administrators can change. */
export interface FeatureCode {
  readonly code: string
  /** The extension that matches the code and a number. */
  readonly pattern: Extension
}

/** The extensions of a context, without those of its includes. */
export async function readExtensions(context: string): Promise<Extension[]> {
  return parseExtensions(await runAsteriskCommand(`dialplan show ${context}`))
}

/**
 * The hints of all contexts. `core show hints` would truncate them, so this reads the whole
 * dialplan, and monitoring must not poll it.
 */
export async function readHints(timeoutMs?: number): Promise<DialplanHint[]> {
  const listing = await runAsteriskCommand('dialplan show', timeoutMs)
  return listing.split(/^\[ Context '/m).flatMap((contextListing) => {
    const context = contextListing.slice(0, contextListing.indexOf("'"))
    return parseExtensions(contextListing).flatMap(({ name: extension, hint }) =>
      hint === undefined ? [] : { extension, context, hint },
    )
  })
}

export function findFeatureCode(extensions: readonly Extension[]): FeatureCode | undefined {
  const [pattern] = extensions
    .filter(({ name, applications }) => /^_[\d*#]+X?\.$/.test(name) && applications.has(1))
    .sort((a, b) => a.name.length - b.name.length)
  return pattern && { code: pattern.name.replaceAll(/[_X.]/g, ''), pattern }
}

function parseExtensions(listing: string): Extension[] {
  const extensions = listing.matchAll(/^ {2}'(.+?)'[^\n]*?=>(.*(?:\n {3}.*)*)/gm)
  return Array.from(extensions, ([, name = '', lines = '']) => {
    const steps = [...lines.matchAll(/^ *(?:\[\S+\] *)?(\d+)\. (\w+)\(/gm)]
    return {
      name,
      hint: /^ *hint: (.*?) *\[[^[]*$/m.exec(lines)?.[1],
      applications: new Map(steps.map(([, priority, app = '']) => [Number(priority), app])),
    }
  })
}
