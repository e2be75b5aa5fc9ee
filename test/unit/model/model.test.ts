import {
  deviceStates,
  latestReducer,
  maxReducer,
  minReducer,
  sumReducer,
  type DeviceState,
} from 'lampfield'
import { assertReducerLaws } from 'lampfield/testing'
import { expect, test } from 'vitest'
import { combineDeviceStates } from '../../../src/model/device-state.ts'
import { parseEntityId } from '../../../src/model/entity-id.ts'
import { hintState, parseHint } from '../../../src/model/hint.ts'
import { parseMailbox } from '../../../src/model/mailbox.ts'
import { isCustom, matcher, nameFault } from '../../../src/model/name.ts'
import { deviceStateReducer, mailboxReducer } from '../../../src/model/reducer.ts'

/**
 * What Asterisk's own aggregation gives for each pair of states, in the order of `deviceStates`.
 */
const pairs = `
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

test('device states are combined as in Asterisk: pairs in both orders, three states in any grouping, none', () => {
  for (const [row, a] of deviceStates.entries()) {
    for (const [column, b] of deviceStates.entries()) {
      expect([a, b, combineDeviceStates([a, b])]).toEqual([a, b, pairs[row]![column]])
      for (const c of deviceStates) {
        expect(combineDeviceStates([combineDeviceStates([a, b]), c])).toBe(
          combineDeviceStates([c, a, b]),
        )
      }
    }
  }
  expect(combineDeviceStates([])).toBe('INVALID')
})

test('all reducers depend on the entries alone', () => {
  const state = (random: () => number): DeviceState =>
    deviceStates[Math.floor(random() * deviceStates.length)]!
  const count = (random: () => number): number => Math.floor(random() * 3)
  assertReducerLaws(deviceStateReducer, state, { seed: 1 })
  assertReducerLaws(latestReducer<DeviceState>(), state, { seed: 2 })
  assertReducerLaws(
    mailboxReducer,
    (random) => ({ newMessages: count(random), oldMessages: count(random) }),
    { seed: 3 },
  )
  for (const reducer of [sumReducer, maxReducer, minReducer]) {
    assertReducerLaws(reducer, (random) => random() * 10, { seed: 4 })
  }
})

test('of mailboxes that were reported for the first time, the one with waiting messages counts', () => {
  const report = (entity: string, newMessages: number, time: number) => ({
    entity,
    value: { newMessages, oldMessages: 0 },
    time,
  })
  expect(mailboxReducer.reduce([report('a', 1, 0), report('b', 0, 0)]).newMessages).toBe(1)
  expect(mailboxReducer.reduce([report('a', 1, 7), report('b', 0, 0)]).newMessages).toBe(1)
  expect(mailboxReducer.reduce([report('a', 1, 7), report('b', 0, 8)]).newMessages).toBe(0)
})

test('a hint shows what its devices are doing, and a device without a state changes nothing', () => {
  expect(parseHint('PJSIP/a & PJSIP/b,CustomPresence:x')).toEqual({
    devices: ['PJSIP/a', 'PJSIP/b'],
    presence: ['CustomPresence:x'],
  })
  expect(hintState(['RINGING', undefined, 'INUSE'])).toEqual({ code: 9, text: 'InUse&Ringing' })
  expect(hintState([undefined])).toEqual({ code: 4, text: 'Unavailable' })
})

test('blanks that were pasted with a mailbox are no part of it', () => {
  for (const pasted of ['100 ', ' 100@default', '\t100@default\r\n', '\u00a0100\u200b']) {
    expect(parseMailbox(pasted)).toBe('100@default')
  }
  expect(parseMailbox(' front desk@office ')).toBe('front desk@office')
  for (const wrong of [' ', '100@ ']) expect(() => parseMailbox(wrong)).toThrow('is not a mailbox')
})

test('names are checked where they enter', () => {
  expect(parseEntityId(' 02:AB:00:00:00:01 ')).toBe('02:ab:00:00:00:01')
  for (const wrong of ['02:ab', '00:00:00:00:00:00', '02:ab:00:00:00:01:02', '']) {
    expect(() => parseEntityId(wrong)).toThrow(/entity ID/)
  }
  expect(parseMailbox('100')).toBe('100@default')
  expect(parseMailbox('alice@example.com@default')).toBe('alice@example.com@default')
  for (const wrong of ['', '1@', '@default', 'a\nb', '1'.repeat(80)]) {
    expect(() => parseMailbox(wrong)).toThrow('is not a mailbox')
  }
  expect(
    [
      nameFault('PJSIP/Zoë'),
      nameFault('a\u2028b'),
      nameFault('\ud800'),
      nameFault('x'.repeat(513)),
    ].map(Boolean),
  ).toEqual([false, true, true, true])
  expect([isCustom('custom:door'), isCustom('Custom:'), isCustom('PJSIP/custom:1')]).toEqual([
    true,
    false,
    false,
  ])
})

test('patterns match as people expect, and no pattern is slow', () => {
  const matches = matcher('PJSIP/*', '*-door', 'a*b*c')
  expect(['PJSIP/', 'front-door', 'abc', 'a-b-b-c'].map(matches)).toEqual([true, true, true, true])
  expect(['SIP/1', 'front-doors', 'acb', 'ab'].map(matches)).toEqual([false, false, false, false])
  expect(matcher(`${'*a'.repeat(200)}b`)('a'.repeat(500))).toBe(false)
})
