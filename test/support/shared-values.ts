/**
 * Arbitraries for shared keys and values, biased towards text that is special in CSV, JSON or
 * spreadsheets.
 */
import { fc } from './properties.ts'

const fragment = fc.constantFrom(
  ...`''' ",;|=+-@\\{}[]:0aé€😀\u00a0\ufeff\ufffd`,
  'true',
  'may',
  '1E+11',
  'key',
)
const name = fc.string({ unit: fragment, minLength: 1, maxLength: 5 })

export const sharedKey = fc.tuple(name, name).map((names) => names.join('/'))
export const sharedValue = fc.string({ unit: fragment, maxLength: 5 })
