/**
 * Configures fast-check with a fixed seed, and provides the arbitraries that several property tests
 * share. A failure prints the seed and the shrunk input. Set `SEED` to try other inputs.
 */
import * as fc from 'fast-check'
import { firstSeed } from './seed.ts'

fc.configureGlobal({ seed: firstSeed })

export { fc }

/** Any well-formed Unicode string. */
export const anyString = fc.oneof(fc.string(), fc.string({ unit: 'binary' }))

/** A string without control characters, as keys and values require. */
export const printable = fc.oneof(fc.string(), fc.string({ unit: 'grapheme' }))

/** A value that survives a JSON round trip unchanged, which excludes -0. */
export const json = fc.json({ maxDepth: 2 }).map((text): unknown => JSON.parse(text))

export const optional = <T>(arbitrary: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> =>
  fc.option(arbitrary, { nil: undefined })

/** A character or token with a special meaning in one of Lampfield's formats, or in JavaScript. */
const specialToken = fc.constantFrom(
  ...'\0\t\n\r "\'\\/:;,.=#%&*?@+-|()[]{}<>\ufeff\u2028é😀',
  '',
  '\r\n',
  ';--',
  '--;',
  '0',
  '-1',
  '1e999',
  '9'.repeat(20),
  'null',
  '[]',
  '{}',
  'constructor',
  '__proto__',
  'toString',
)

/**
 * Converts data to a string with one character per byte, so that edits can also break its encoding.
 */
const bytesAsString = (data: string | Uint8Array): string => Buffer.from(data).toString('latin1')

const edit = fc.record({
  kind: fc.constantFrom('insert', 'overwrite', 'replace word', 'cut off'),
  position: fc.noBias(fc.nat(9999)),
  fragment: fc
    .oneof({ arbitrary: specialToken, weight: 3 }, fc.uint8Array({ maxLength: 3 }))
    .map(bytesAsString),
})

function applyEdit(text: string, { kind, position, fragment }: ValueOf<typeof edit>): string {
  const at = position % (text.length + 1)
  const before = text.slice(0, at)
  const after = text.slice(at)

  switch (kind) {
    case 'insert':
      return before + fragment + after
    case 'overwrite':
      return before + fragment + after.slice(fragment.length || 1)
    case 'replace word':
      return before.replace(/\b\w+$/, '') + fragment + after.replace(/^\w+/, '')
    case 'cut off':
      return before
  }
}

export type ValueOf<Arbitrary> = Arbitrary extends fc.Arbitrary<infer Value> ? Value : never

/** Generates a copy of one of the samples, corrupted by one to three small random edits. */
export const damagedSample = (...samples: readonly (string | Uint8Array)[]): fc.Arbitrary<Buffer> =>
  fc
    .tuple(
      fc.constantFrom(...samples.map(bytesAsString)),
      fc.array(edit, { minLength: 1, maxLength: 3 }),
    )
    .map(([sample, edits]) => Buffer.from(edits.reduce(applyEdit, sample), 'latin1'))

/** Arbitrary input that follows no particular format. */
export const arbitraryBytes: fc.Arbitrary<Buffer> = fc
  .oneof(
    fc.uint8Array({ size: 'medium' }),
    anyString,
    fc.string({ unit: specialToken }),
    fc.json({ maxDepth: 2 }),
  )
  .map((data) => Buffer.from(data))
