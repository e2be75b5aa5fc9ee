/** Turns the text in the web UI's search field into a filter for lamps and list items. */
import { createGlobMatcher } from '../model/name.ts'
import { stateLabels } from './format.ts'

/** The properties of a lamp or list item that a search can match. */
export interface Searchable {
  readonly names: readonly string[]
  /**
   * A person's devices. A term of letters alone does not match them, or "tom" would find everyone
   * who has a `Custom:` device.
   */
  readonly devices?: readonly string[]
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
 * their order, case and accents.
 */
export function createSearchFilter(text: string): SearchFilter {
  let remainingText = ` ${foldText(text).replaceAll(/\s+/g, ' ')} `
  const filters: SearchFilter[] = []
  for (const { state, phrase } of statePhrases) {
    if (!remainingText.includes(` ${phrase} `)) continue
    remainingText = remainingText.replace(` ${phrase} `, ' ')
    filters.push(
      (item) => item.state === state || item.names.some((name) => foldText(name).includes(phrase)),
    )
  }
  for (const word of remainingText.split(' ').filter((term) => term !== '')) {
    filters.push(createWordFilter(word))
  }
  return (item) => filters.every((filter) => filter(item))
}

function createWordFilter(word: string): SearchFilter {
  const matchesFolded = word.includes('*')
    ? createGlobMatcher(word)
    : (name: string) => name.includes(word)
  const matches = (name: string): boolean => matchesFolded(foldText(name))
  const canMatchDevices = /\P{L}/u.test(word)
  // Many thousands of items share a few servers.
  const resultsByServer = new Map<string, boolean>()

  return ({ names, devices, server = '' }) => {
    if (!resultsByServer.has(server)) resultsByServer.set(server, matches(server))
    if (resultsByServer.get(server) || names.some(matches)) return true
    return canMatchDevices && devices !== undefined && devices.some(matches)
  }
}

/** What people type for the letters that Unicode does not split into a base letter and an accent. */
const plainLetters: Readonly<Record<string, string>> = {
  æ: 'ae',
  đ: 'd',
  ı: 'i',
  ł: 'l',
  ø: 'o',
  œ: 'oe',
  ß: 'ss',
}
const accentPattern = new RegExp(`[\\u0300-\\u036f${Object.keys(plainLetters).join('')}]`, 'g')

/** Removing accents is too slow to repeat for a whole phone book at each keystroke. */
const foldedTexts = new Map<string, string>()
const maxFoldedTexts = 250_000
const nonAsciiPattern = /[^ -~]/

/** Converts text to lower case and removes its accents. */
function foldText(text: string): string {
  if (!nonAsciiPattern.test(text)) return text.toLowerCase()
  const cached = foldedTexts.get(text)
  if (cached !== undefined) return cached

  const folded = text
    .toLowerCase()
    .normalize('NFD')
    .replaceAll(accentPattern, (match) => plainLetters[match] ?? '')
  if (foldedTexts.size >= maxFoldedTexts) foldedTexts.clear()
  foldedTexts.set(text, folded)
  return folded
}
