/** Builds the definition of a setting from its documentation, its default and a value parser. */
import { dirname } from 'node:path'
import { invalidArgument, LampfieldError } from '../../../engine/model/error.ts'
import { stripQuotes } from '../../../engine/model/text.ts'
import type { ConfigProblem } from './conf-file.ts'
import type { ValueParser } from './value-parsers.ts'

/** The definition of one setting: its documentation, its default and its parser. */
export interface Setting<Value> {
  /** The name shown in place of the value in help texts, such as `HOST:PORT`. */
  readonly placeholder: string
  /** The default value, as it would be written in the configuration file. */
  readonly defaultText: string
  /** The description of the setting. Its first sentence is also the help text of the flag. */
  readonly help: string
  readonly isList: boolean
  /** Whether a running daemon can apply the setting in a reload. The others need a restart. */
  readonly isReloadable: boolean
  readonly read: (rawValues: readonly RawValue[], errors: ConfigProblem[]) => Value
}

/**
 * An unparsed setting value and its source: `FILE:LINE`, a flag, an environment variable or
 * `default`.
 */
export interface RawValue {
  readonly text: string
  readonly source: string
}

export function singleSetting<Value>(
  placeholder: string,
  defaultText: string,
  parse: ValueParser<Value>,
  help: string,
  { isReloadable = false } = {},
): Setting<Value> {
  return {
    placeholder,
    defaultText,
    help,
    isList: false,
    isReloadable,
    read(rawValues, errors) {
      for (const { source } of rawValues.slice(1)) {
        errors.push({ source, sentence: 'this is set a second time: keep one line' })
      }
      // The result is undefined if parsing failed, but callers check `errors` before relying on it.
      return parseEach(rawValues.slice(0, 1), parse, errors)[0] as Value
    },
  }
}

/** Defines a list setting that is repeated in the file, with one item per line. */
export function repeatedSetting<Item>(
  placeholder: string,
  defaultText: string,
  parse: ValueParser<Item>,
  help: string,
  { isReloadable = false } = {},
): Setting<readonly Item[]> {
  const emptyListText = defaultText === 'auto' ? 'auto' : 'none'
  const isItem = ({ text }: RawValue): boolean => text !== emptyListText
  const parseItem: ValueParser<Item> = (text, directory) => {
    // The empty list means `auto` here, so `listen = none` would use every interface.
    if (text === 'none') {
      throw invalidArgument(`none is not possible here: use ${placeholder} or auto`)
    }
    return parse(text, directory)
  }
  return {
    placeholder,
    defaultText,
    help,
    isList: true,
    isReloadable,
    read: (rawValues, errors) =>
      parseEach(withoutEmptyItems(rawValues, defaultText).filter(isItem), parseItem, errors),
  }
}

/**
 * Drops the empty items that templates leave, for example after a trailing comma. A list that has no
 * other items is accepted only if it is empty by default. Otherwise it stays an error, because an
 * empty `listen` would mean every interface.
 */
function withoutEmptyItems(items: readonly RawValue[], defaultText: string): readonly RawValue[] {
  const filledItems = items.filter(({ text }) => text !== '')
  return filledItems.length > 0 || defaultText === 'none' ? filledItems : items.slice(0, 1)
}

/**
 * Defines a list setting whose items are separated by commas or spaces, or by repeating the line.
 */
export function listSetting<Item>(
  placeholder: string,
  defaultText: string,
  parse: ValueParser<Item>,
  help: string,
  { isReloadable = false } = {},
): Setting<readonly Item[]> {
  const setting = repeatedSetting(placeholder, defaultText, parse, help, { isReloadable })
  const splitItems = ({ text, source }: RawValue): RawValue[] =>
    text.split(/[\s,]+/).map((item) => ({ text: stripQuotes(item), source }))
  return {
    ...setting,
    read: (rawValues, errors) => setting.read(rawValues.flatMap(splitItems), errors),
  }
}

function parseEach<Item>(
  rawValues: readonly RawValue[],
  parse: ValueParser<Item>,
  errors: ConfigProblem[],
): Item[] {
  return rawValues.flatMap(({ text, source }) => {
    try {
      if (text === '') throw invalidArgument('the value is missing')
      // Pass the directory against which relative paths are resolved. `source` is `FILE:LINE` for a
      // value from the configuration file, so `dirname` yields that file's directory. For a flag or
      // an environment variable, it yields the current directory.
      return [parse(text, dirname(source))]
    } catch (error) {
      if (!(error instanceof LampfieldError)) throw error
      errors.push({ source, sentence: error.message })
      return []
    }
  })
}
