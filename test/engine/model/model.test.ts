import {
  deviceStates,
  latestReducer,
  maxReducer,
  minReducer,
  sumReducer,
  type DeviceState,
} from 'lampfield'
import { assertReducerLaws } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { combineDeviceStates } from '../../../src/pbx/states/device-state.ts'
import { parseEntityId } from '../../../src/engine/model/entity-id.ts'
import { extensionStateOf, parseHint } from '../../../src/pbx/states/hint.ts'
import { parseMailbox } from '../../../src/pbx/states/mailbox.ts'
import { createGlobMatcher, nameErrorMessage } from '../../../src/engine/model/name.ts'
import { isCustomDevice } from '../../../src/pbx/states/device-name.ts'
import { deviceStateReducer, mailboxReducer } from '../../../src/pbx/states/reducers.ts'

/**
 * The state that Asterisk itself computes for each pair of device states. Rows and columns are in
 * the order of `deviceStates`.
 */
const expectedAggregates = `
  UNKNOWN     NOT_INUSE  INUSE     BUSY      UNKNOWN     UNAVAILABLE RINGING   RINGINUSE ONHOLD
  NOT_INUSE   NOT_INUSE  INUSE     BUSY      NOT_INUSE   NOT_INUSE   RINGING   RINGINUSE ONHOLD
  INUSE       INUSE      INUSE     BUSY      INUSE       INUSE       RINGINUSE RINGINUSE INUSE
  BUSY        BUSY       BUSY      BUSY      BUSY        BUSY        RINGINUSE RINGINUSE BUSY
  UNKNOWN     NOT_INUSE  INUSE     BUSY      INVALID     UNAVAILABLE RINGING   RINGINUSE ONHOLD
  UNAVAILABLE NOT_INUSE  INUSE     BUSY      UNAVAILABLE UNAVAILABLE RINGING   RINGINUSE ONHOLD
  RINGING     RINGING    RINGINUSE RINGINUSE RINGING     RINGING     RINGING   RINGINUSE RINGINUSE
  RINGINUSE   RINGINUSE  RINGINUSE RINGINUSE RINGINUSE   RINGINUSE   RINGINUSE RINGINUSE RINGINUSE
  ONHOLD      ONHOLD     INUSE     BUSY      ONHOLD      ONHOLD      RINGINUSE RINGINUSE ONHOLD`
  .trim()
  .split('\n')
  .map((row) => row.trim().split(/\s+/))

describe('the aggregation of device states', () => {
  test("matches Asterisk's, in any order and grouping", () => {
    for (const [row, a] of deviceStates.entries()) {
      for (const [column, b] of deviceStates.entries()) {
        expect([a, b, combineDeviceStates([a, b])]).toEqual([
          a,
          b,
          expectedAggregates[row]![column],
        ])
        for (const c of deviceStates) {
          expect(combineDeviceStates([combineDeviceStates([a, b]), c])).toBe(
            combineDeviceStates([c, a, b]),
          )
        }
      }
    }
  })

  test('is INVALID without any state', () => {
    expect(combineDeviceStates([])).toBe('INVALID')
  })
})

describe('reducers', () => {
  test('pass assertReducerLaws', () => {
    const randomState = (random: () => number): DeviceState =>
      deviceStates[Math.floor(random() * deviceStates.length)]!
    const randomCount = (random: () => number): number => Math.floor(random() * 3)
    assertReducerLaws(deviceStateReducer, randomState, { seed: 1 })
    assertReducerLaws(latestReducer<DeviceState>(), randomState, { seed: 2 })
    assertReducerLaws(
      mailboxReducer,
      (random) => ({ newMessages: randomCount(random), oldMessages: randomCount(random) }),
      { seed: 3 },
    )
    for (const reducer of [sumReducer, maxReducer, minReducer]) {
      assertReducerLaws(reducer, (random) => random() * 10, { seed: 4 })
    }
  })

  test('prefer waiting messages among the first reports of a mailbox', () => {
    const report = (entity: string, newMessages: number, time: number) => ({
      entity,
      value: { newMessages, oldMessages: 0 },
      time,
    })
    expect(mailboxReducer.reduce([report('a', 1, 0), report('b', 0, 0)]).newMessages).toBe(1)
    expect(mailboxReducer.reduce([report('a', 1, 7), report('b', 0, 0)]).newMessages).toBe(1)
    expect(mailboxReducer.reduce([report('a', 1, 7), report('b', 0, 8)]).newMessages).toBe(0)
  })
})

describe('a hint', () => {
  test('is parsed into devices and presence providers', () => {
    expect(parseHint('PJSIP/a & PJSIP/b,CustomPresence:x')).toEqual({
      devices: ['PJSIP/a', 'PJSIP/b'],
      presence: ['CustomPresence:x'],
    })
  })

  test('combines the states of those devices that have one', () => {
    expect(extensionStateOf(['RINGING', undefined, 'INUSE'])).toEqual({
      code: 9,
      text: 'InUse&Ringing',
    })
    expect(extensionStateOf([undefined])).toEqual({ code: 4, text: 'Unavailable' })
  })
})

describe('a name', () => {
  test('of a mailbox is trimmed of pasted whitespace', () => {
    for (const pasted of ['100 ', ' 100@default', '\t100@default\r\n', '\u00a0100\u200b']) {
      expect(parseMailbox(pasted)).toBe('100@default')
    }
    expect(parseMailbox(' front desk@office ')).toBe('front desk@office')
    for (const invalid of [' ', '100@ ']) {
      expect(() => parseMailbox(invalid)).toThrow('is not a mailbox')
    }
  })

  test('of an entity is six bytes, not all zero', () => {
    expect(parseEntityId(' 02:AB:00:00:00:01 ')).toBe('02:ab:00:00:00:01')
    for (const invalid of ['02:ab', '00:00:00:00:00:00', '02:ab:00:00:00:01:02', '']) {
      expect(() => parseEntityId(invalid)).toThrow(/entity ID/)
    }
  })

  test('of a mailbox needs a number, and gets the default context', () => {
    expect(parseMailbox('100')).toBe('100@default')
    expect(parseMailbox('alice@example.com@default')).toBe('alice@example.com@default')
    for (const invalid of ['', '1@', '@default', 'a\nb', '1'.repeat(80)]) {
      expect(() => parseMailbox(invalid)).toThrow('is not a mailbox')
    }
  })

  test('is refused if it is too long or not printable', () => {
    expect(
      [
        nameErrorMessage('PJSIP/Zoë'),
        nameErrorMessage('a\u2028b'),
        nameErrorMessage('\ud800'),
        nameErrorMessage('x'.repeat(513)),
      ].map(Boolean),
    ).toEqual([false, true, true, true])
  })

  test('denotes a custom device if it begins with Custom:, ignoring case', () => {
    expect([
      isCustomDevice('custom:door'),
      isCustomDevice('Custom:'),
      isCustomDevice('PJSIP/custom:1'),
    ]).toEqual([true, false, false])
  })
})

describe('a pattern', () => {
  test('matches any characters with *', () => {
    const matches = createGlobMatcher('PJSIP/*', '*-door', 'a*b*c')
    expect(['PJSIP/', 'front-door', 'abc', 'a-b-b-c'].map(matches)).toEqual([
      true,
      true,
      true,
      true,
    ])
    expect(['SIP/1', 'front-doors', 'acb', 'ab'].map(matches)).toEqual([false, false, false, false])
  })

  test('with 200 wildcards causes no catastrophic backtracking', () => {
    expect(createGlobMatcher(`${'*a'.repeat(200)}b`)('a'.repeat(500))).toBe(false)
  })
})
