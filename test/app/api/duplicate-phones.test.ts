import { describe, expect, test } from 'vitest'
import type { EntryView } from '../../../src/engine/model/views.ts'
import { findDuplicatePhonesWarning } from '../../../src/app/api/inspection/duplicate-phones.ts'

const entry = (name: string, key: string, value: string, counted = true): EntryView => ({
  key,
  entity: `02:00:00:00:00:0${name.at(-1)}`,
  name,
  value,
  time: 0,
  status: 'alive',
  counted,
})

describe('the note about duplicate extensions', () => {
  test('lists a phone that is registered on two servers', () => {
    expect(
      findDuplicatePhonesWarning([
        entry('pbx2', 'PJSIP/100', 'NOT_INUSE'),
        entry('pbx1', 'PJSIP/100', 'INUSE'),
      ]),
    ).toMatch(/^PJSIP\/100 can be reached on several servers \(pbx1, pbx2\)\./)
  })

  test('lists five phones and counts the rest', () => {
    const many = [1, 2, 3, 4, 5, 6, 7].flatMap((number) =>
      ['pbx1', 'pbx2'].map((name) => entry(name, `PJSIP/${number}`, 'BUSY')),
    )
    expect(findDuplicatePhonesWarning(many)).toContain(
      'PJSIP/1, PJSIP/2, PJSIP/3, PJSIP/4, PJSIP/5 and 2 more',
    )
  })

  test.each([
    ['the phone is registered on only one server', 'PJSIP/100', 'UNAVAILABLE', true],
    ['the other server is dead', 'PJSIP/100', 'INUSE', false],
    ['the device is a custom lamp, not a phone', 'Custom:door', 'INUSE', true],
  ])('is absent if %s', (_, key, value, counted) => {
    expect(
      findDuplicatePhonesWarning([
        entry('pbx1', key, 'NOT_INUSE'),
        entry('pbx2', key, value, counted),
      ]),
    ).toBeUndefined()
  })

  test('ignores the devices that the servers list as their trunks', () => {
    const names = ['pbx1', 'pbx2']
    const entries = names.map((name) => entry(name, 'PJSIP/provider', 'NOT_INUSE'))
    const members = names.map((name) => ({ name, facts: { trunks: 'IAX2/lyon\nPJSIP/provider' } }))
    expect(findDuplicatePhonesWarning(entries, members)).toBeUndefined()
  })

  test('ignores the trunks of two servers to a third', () => {
    const entries = ['pbx1', 'pbx2'].flatMap((name) => [
      entry(name, 'PJSIP/pbx3', 'NOT_INUSE'),
      entry(name, 'PJSIP/100', 'NOT_INUSE'),
    ])
    expect(
      findDuplicatePhonesWarning(entries, [{ name: 'pbx1' }, { name: 'pbx2' }, { name: 'pbx3' }]),
    ).toMatch(/^PJSIP\/100 can be reached/)
  })
})
