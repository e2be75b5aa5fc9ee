/** Turns the text in the web UI's search field into a filter for lamps and list items. */
import { createGlobMatcher } from '../../engine/model/name.ts'
import { isDeviceState } from '../../pbx/states/device-state.ts'
import { parseCallerId } from '../../pbx/states/phone-number.ts'
import { stateLabels } from './format.ts'
import { groupBy } from './group-by.ts'

/** The properties of a lamp or list item that a search can match. */
export interface Searchable {
  readonly names: readonly string[]
  /**
   * A person's devices. A term of letters alone does not match them, or "dnd" would find everyone
   * who has a DND lamp, lit or not.
   */
  readonly devices?: readonly string[]
  /** What the web UI says about the item, such as "Forwarding". */
  readonly labels?: readonly string[]
  readonly server?: string
  readonly state?: unknown
  readonly isOnCall?: boolean
}
export type SearchFilter = (item: Searchable) => boolean

/** The words that find a mailbox with new messages, and its owner. */
export const voicemailLabels: readonly string[] = ['new messages', 'voicemails']

const callPhrases = ['on a call', 'on call']

/** Further words for a state: those of the hints, and the halves of "Ringing, in use". */
const stateSynonyms: Readonly<Record<string, readonly string[]>> = {
  NOT_INUSE: ['idle'],
  ONHOLD: ['hold'],
  RINGINUSE: ['ringing', 'in use'],
}

/** Returns the words for an item's state, which a search finds by their beginning like any label. */
function stateWordsOf({ state, isOnCall }: Searchable): string[] {
  const words = isOnCall === true ? [...callPhrases] : []
  if (isDeviceState(state)) words.push(stateLabels[state], ...(stateSynonyms[state] ?? []))
  return words
}

const splitTerms = (text: string): string[] => text.split(/[\s,]+/).filter((term) => term !== '')

/**
 * The states that each phrase selects in a search. Longer phrases come first, so that "not in use"
 * is matched before "in use".
 */
const statesByPhrase = groupBy(
  Object.entries(stateLabels)
    .flatMap(([state, label]) =>
      [state, label, ...(stateSynonyms[state] ?? [])].map((words) => ({
        state,
        phrase: splitTerms(words.toLowerCase()).join(' '),
      })),
    )
    .sort((a, b) => b.phrase.length - a.phrase.length),
  ({ phrase }) => phrase,
)

/**
 * Creates a filter from the text in the search field. A term can be the beginning of a word, any
 * part of a number, a glob for a whole name (`PJSIP/*`) or a state. An item must match all terms,
 * regardless of their order, case and accents. A phone number is also read as the import reads it.
 */
export function createSearchFilter(text: string): SearchFilter {
  const asTyped = createTermsFilter(text)
  const [, before, number = ''] = /^(.*?)([+(\d][^\p{L}]*)/u.exec(text) ?? []
  const callerId = parseCallerId(number)
  if (callerId === undefined || callerId === number.trim()) return asTyped

  const asCallerId = createTermsFilter(text.replace(before + number, () => `${before}${callerId} `))
  return (item) => asTyped(item) || asCallerId(item)
}

function createTermsFilter(text: string): SearchFilter {
  let remainingText = ` ${splitTerms(foldText(text)).join(' ')} `
  const filters: SearchFilter[] = []
  const extractPhrase = (phrase: string, filter: SearchFilter): void => {
    if (!remainingText.includes(` ${phrase} `)) return
    remainingText = remainingText.replace(` ${phrase} `, ' ')
    const matches = createTermMatcher(phrase)
    filters.push((item) => filter(item) || item.names.some(matches))
  }

  for (const phrase of callPhrases) extractPhrase(phrase, ({ isOnCall }) => isOnCall === true)
  for (const [phrase, selected] of statesByPhrase) {
    extractPhrase(phrase, (item) => selected.some(({ state }) => item.state === state))
  }
  filters.push(...splitTerms(remainingText).map(createWordFilter))
  return (item) => filters.every((filter) => filter(item))
}

/**
 * A term that starts with a letter must start a word, except in scripts without letter case, many of
 * which have no spaces either. Apostrophes and hyphens between letters need not be typed.
 */
function createTermMatcher(term: string): (text: string) => boolean {
  if (term.includes('*')) {
    const matchesGlob = createGlobMatcher(term)
    return (text) => matchesGlob(foldText(text))
  }

  const wordStart = /^\p{Ll}/u.test(term) ? String.raw`(?<!\p{Ll})` : ''
  const letters = term
    .replaceAll(/[$()+.?[\\\]^{|}]/g, String.raw`\$&`)
    .replaceAll(/(?<=\p{L})'?(?=\p{L})/gu, "['-]?")
  const pattern = new RegExp(wordStart + letters, 'u')
  const anywhere = new RegExp(letters, 'u')
  return (text) => {
    const folded = foldText(text)
    if (pattern.test(folded)) return true
    return anywhere.test(folded) && pattern.test(foldText(splitAtCapitals(text)))
  }
}

/** A capital letter can also begin a word inside a name, as in `Custom:OfficeNight` or "McDonald". */
const splitAtCapitals = (text: string): string =>
  text.replaceAll(/(?<=\p{L})(?=\p{Lu}\p{Ll})|(?<=\p{Ll})(?=\p{Lu})/gu, ' ')

function createWordFilter(word: string): SearchFilter {
  const matches = createTermMatcher(word)
  const canMatchDevices = /\P{L}/u.test(word)
  // Many thousands of items share a few servers.
  const resultsByServer = new Map<string, boolean>()
  const startsWord = (label: string): boolean => ` ${foldText(label)}`.includes(` ${word}`)

  return (item) => {
    const { names, labels = [], devices, server = '' } = item
    if (!resultsByServer.has(server)) resultsByServer.set(server, matches(server))
    if (resultsByServer.get(server) || names.some(matches)) return true
    if (labels.some(startsWord) || stateWordsOf(item).some(startsWord)) return true
    return canMatchDevices && devices !== undefined && devices.some(matches)
  }
}

/**
 * What people type for apostrophes, and for the letters that Unicode does not split into a base
 * letter and an accent.
 */
const plainLetters: Readonly<Record<string, string>> = {
  '’': "'",
  '‘': "'",
  ʼ: "'",
  '´': "'",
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
