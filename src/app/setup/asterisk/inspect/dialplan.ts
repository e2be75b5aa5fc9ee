/**
 * Reads extensions, hints and FreePBX feature codes from the dialplan that the running Asterisk has
 * loaded, by parsing the output of `dialplan show`.
 */
import { readCompleteListing, type ListingFormat } from './listing.ts'

/** Asterisk prints one line for each priority, and counts a hint as a priority. */
const dialplanFormat: ListingFormat = {
  row: /^ {2}.*? (?:hint:|\d+\.) /gm,
  total: /^-= \d+ extensions? \((\d+) priorit/m,
}

export interface Extension {
  readonly name: string
  readonly hint: string | undefined
  /** Maps each priority (step number) to the name of its dialplan application, such as `Hangup`. */
  readonly applications: ReadonlyMap<number, string>
}

export interface DialplanHint {
  readonly extension: string
  readonly context: string
  readonly hint: string
}

/** A FreePBX feature code, such as `**` for call pickup. Administrators can change these codes. */
export interface FeatureCode {
  readonly code: string
  /**
   * The dialplan extension that handles the feature. Its pattern matches the feature code followed
   * by a number, such as `_**.` for the code `**`.
   */
  readonly pattern: Extension
}

/** Returns the extensions defined directly in a context, ignoring included contexts. */
export async function readExtensions(context: string): Promise<Extension[]> {
  return parseExtensions(await readCompleteListing(`dialplan show ${context}`, dialplanFormat))
}

/**
 * Returns the hints of all dialplan contexts. The hints are parsed from a dump of the whole
 * dialplan, because `core show hints` truncates long ones. The dump is expensive, so do not call
 * this function from commands that monitoring runs regularly.
 */
export async function readHints(timeoutMs?: number): Promise<DialplanHint[]> {
  const listing = await readCompleteListing('dialplan show', dialplanFormat, timeoutMs)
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
