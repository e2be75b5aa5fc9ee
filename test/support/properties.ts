/**
 * fast-check with a fixed seed, and the arbitraries that several tests share. A failure prints the
 * seed and the shrunk input. `SEED` chooses other inputs.
 */
import * as fc from 'fast-check'

fc.configureGlobal({ seed: Number(process.env['SEED'] ?? 1) })

export { fc }

/** Any well-formed Unicode. */
export const anyString = fc.oneof(fc.string(), fc.string({ unit: 'binary' }))

/** Without control characters, as keys and values are. */
export const printable = fc.oneof(fc.string(), fc.string({ unit: 'grapheme' }))

/** A value that JSON preserves, so never -0. */
export const json = fc.json({ maxDepth: 2 }).map((text): unknown => JSON.parse(text))

export const optional = <T>(arbitrary: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> =>
  fc.option(arbitrary, { nil: undefined })

/** What has a meaning in one of our formats, or in JavaScript. */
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

/** Edits work on strings with one character for each byte, so they can break an encoding too. */
const bytesAsString = (data: string | Uint8Array): string => Buffer.from(data).toString('latin1')

const edit = fc.record({
  kind: fc.constantFrom('insert', 'overwrite', 'replace word', 'cut off'),
  place: fc.noBias(fc.nat(9999)),
  piece: fc
    .oneof({ arbitrary: specialToken, weight: 3 }, fc.uint8Array({ maxLength: 3 }))
    .map(bytesAsString),
})

function applyEdit(
  text: string,
  { kind, place: position, piece: fragment }: ValueOf<typeof edit>,
): string {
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

/** One of these samples after one to three small edits. */
export const damagedSample = (...samples: readonly (string | Uint8Array)[]): fc.Arbitrary<Buffer> =>
  fc
    .tuple(
      fc.constantFrom(...samples.map(bytesAsString)),
      fc.array(edit, { minLength: 1, maxLength: 3 }),
    )
    .map(([sample, edits]) => Buffer.from(edits.reduce(applyEdit, sample), 'latin1'))

/** Input that follows no format in particular. */
export const arbitraryBytes: fc.Arbitrary<Buffer> = fc
  .oneof(
    fc.uint8Array({ size: 'medium' }),
    anyString,
    fc.string({ unit: specialToken }),
    fc.json({ maxDepth: 2 }),
  )
  .map((data) => Buffer.from(data))
