/** The search field of the page. */
import { createGlobMatcher } from '../model/name.ts'
import { stateLabels } from './format.ts'

/** What a line of the page can be found by. */
export interface Searchable {
  readonly names: readonly string[]
  readonly server?: string
  readonly state?: unknown
}
export type SearchFilter = (item: Searchable) => boolean

/** Words for states. Those that contain another one are first. */
const statePhrases = Object.entries(stateLabels)
  .flatMap(([state, word]) =>
    [state, word].map((phrase) => ({ state, phrase: phrase.toLowerCase() })),
  )
  .sort((a, b) => b.phrase.length - a.phrase.length)

/**
 * A test for what people type: parts of names, `PJSIP/*` for whole names, names of servers and
 * words for states, in any order and case. A line must fit all of them.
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
