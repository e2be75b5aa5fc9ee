import { describe, expect, test } from 'vitest'
import { contentOf, sealed, totalName } from '../../../../src/cluster/storage/records.ts'
import { anyString, fc, json } from '../../../support/properties.ts'

const names = anyString.filter((name) => name !== totalName)
const read = (name: string, text: string) => contentOf([[Buffer.from(name), text]])

describe('a stored record', () => {
  test('round-trips', () => {
    fc.assert(
      fc.property(names, json, (name, value) => {
        expect([...read(name, sealed(name, value)).values]).toEqual([[name, value]])
      }),
    )
  })

  test('is plain JSON to releases without checksums', () => {
    fc.assert(
      fc.property(names, json, (name, value) => {
        expect(JSON.parse(sealed(name, value))).toEqual(value)
      }),
    )
  })

  test('is reported as damaged if any bit changes (invariant 17)', () => {
    fc.assert(
      fc.property(names, json, fc.nat(), fc.nat(7), (name, value, place, bit) => {
        const bytes = Buffer.from(sealed(name, value))
        bytes[place % bytes.length]! ^= 1 << bit

        expect(read(name, bytes.toString()).damaged.map(String)).toEqual([name])
      }),
    )
  })
})
