/**
 * Round-trip tests: `join` must read what `invite` writes, and `db import` what `db export` writes.
 */
import { describe, expect, test } from 'vitest'
import { formatCsv } from '../../../src/app/cli/import/csv.ts'
import { readRows } from '../../../src/app/cli/import/formats.ts'
import { encodeInvitation, decodeInvitation } from '../../../src/app/setup/join/invitation.ts'
import { decodeText } from '../../../src/app/user-io/text-file.ts'
import { fc, optional, printable } from '../../support/properties.ts'
import { sharedKey, sharedValue } from '../../support/shared-values.ts'

describe('an invitation', () => {
  const name = printable.filter((text) => text !== '')
  const invitations = fc.record({
    cluster: name,
    keys: fc.array(fc.uint8Array({ minLength: 32, maxLength: 32 }), { minLength: 1, maxLength: 8 }),
    peers: fc.array(name),
    latest: fc.array(name),
  })

  test('round-trips, wherever a mail program wraps it', async () => {
    const lineBreaks = fc.constantFrom('', '\n', '\r\n\t', '\n> ', '=\r\n')

    await fc.assert(
      fc.property(
        invitations,
        fc.integer({ min: 1, max: 80 }),
        lineBreaks,
        (invitation, width, lineBreak) => {
          const wrapped = encodeInvitation(invitation).replaceAll(
            new RegExp(`.{${width}}`, 'g'),
            `$&${lineBreak}`,
          )
          expect(decodeInvitation(wrapped)).toEqual(invitation)
        },
      ),
    )
  })

  test('is refused if any character is lost', async () => {
    await fc.assert(
      fc.property(invitations.map(encodeInvitation), fc.nat(), (line, position) => {
        const damaged = [...line].toSpliced(position % line.length, 1).join('')
        expect(() => decodeInvitation(damaged)).toThrow('nothing was changed')
      }),
    )
  })
})

describe('exported values', () => {
  const value = fc.record({
    key: sharedKey,
    value: fc.oneof(sharedValue, printable),
    expiresAt: optional(fc.integer({ min: Date.UTC(2020), max: Date.UTC(2200) })),
  })

  test.for<[string, typeof formatCsv]>([
    ['CSV', formatCsv],
    ['JSON', (values) => JSON.stringify(values, undefined, 2)],
  ])('are imported unchanged from %s', async ([, write]) => {
    await fc.assert(
      fc.property(fc.array(value), (values) => {
        const rows: unknown[] = []
        readRows(decodeText(Buffer.from(write(values))), ({ line, item, ...row }) => rows.push(row))
        expect(rows).toEqual(values)
      }),
    )
  })
})
