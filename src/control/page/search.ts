/** The search field of the page. */
import { matcher } from '../../model/name.ts'
import { words } from './words.ts'

/** What a line of the page can be found by. */
export interface Findable {
  readonly names: readonly string[]
  readonly server?: string
  readonly state?: unknown
}
export type Search = (line: Findable) => boolean

/** Words for states. Those that contain another one are first. */
const phrases = Object.entries(words)
  .flatMap(([state, word]) =>
    [state, word].map((phrase) => ({ state, phrase: phrase.toLowerCase() })),
  )
  .sort((a, b) => b.phrase.length - a.phrase.length)

/**
 * A test for what people type: parts of names, `PJSIP/*` for whole names, names of servers and
 * words for states, in any order and case. A line must fit all of them.
 */
export function searchFor(text: string): Search {
  let rest = ` ${text.toLowerCase().replaceAll(/\s+/g, ' ')} `
  const tests: Search[] = []
  for (const { state, phrase } of phrases) {
    if (!rest.includes(` ${phrase} `)) continue
    rest = rest.replace(` ${phrase} `, ' ')
    tests.push(
      (line) =>
        line.state === state || line.names.some((name) => name.toLowerCase().includes(phrase)),
    )
  }
  for (const word of rest.split(' ').filter((each) => each !== '')) {
    const isWhole = matcher(word)
    const fits = (name: string): boolean =>
      word.includes('*') ? isWhole(name.toLowerCase()) : name.toLowerCase().includes(word)
    tests.push(({ names, server = '' }) => names.some(fits) || fits(server))
  }
  return (line) => tests.every((test) => test(line))
}
