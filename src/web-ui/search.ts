/** Turns the text in the web UI's search field into a filter for lamps and list items. */
import { createGlobMatcher } from '../model/name.ts'
import { stateLabels } from './format.ts'

/** The properties of a lamp or list item that a search can match. */
export interface Searchable {
  readonly names: readonly string[]
  readonly server?: string
  readonly state?: unknown
}
export type SearchFilter = (item: Searchable) => boolean

/**
 * The phrases that select a device state in a search. Longer ones come first, so that "not in use"
 * is matched before "in use".
 */
const statePhrases = Object.entries(stateLabels)
  .flatMap(([state, word]) =>
    [state, word].map((phrase) => ({ state, phrase: phrase.toLowerCase() })),
  )
  .sort((a, b) => b.phrase.length - a.phrase.length)

/**
 * Creates a filter from the text in the search field. A term can be part of a name, a glob for a
 * whole name (`PJSIP/*`), a server name or a state. An item must match all terms, regardless of
 * their order and case.
 */
export function createSearchFilter(text: string): SearchFilter {
  let remainingText = ` ${text.toLowerCase().replaceAll(/\s+/g, ' ')} `
  const filters: SearchFilter[] = []
  for (const { state, phrase } of statePhrases) {
    if (!remainingText.includes(` ${phrase} `)) continue
    remainingText = remainingText.replace(` ${phrase} `, ' ')
    filters.push(
      (item) =>
        item.state === state || item.names.some((name) => name.toLowerCase().includes(phrase)),
    )
  }
  for (const word of remainingText.split(' ').filter((term) => term !== '')) {
    const matchesGlob = createGlobMatcher(word)
    const matchesWord = (name: string): boolean =>
      word.includes('*') ? matchesGlob(name.toLowerCase()) : name.toLowerCase().includes(word)
    filters.push(({ names, server = '' }) => names.some(matchesWord) || matchesWord(server))
  }
  return (item) => filters.every((filter) => filter(item))
}
