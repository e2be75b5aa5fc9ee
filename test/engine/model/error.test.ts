import { expect, test } from 'vitest'
import { messageOf } from '../../../src/engine/model/error.ts'

test('the message of an AggregateError has each of its reasons once', () => {
  const refused = new AggregateError([new Error('refused by a'), new Error('refused by b')])
  const failed = new AggregateError([refused, 'timeout', 'timeout'], 'all dials failed')

  expect(messageOf(refused)).toBe('refused by a; refused by b')
  expect(messageOf(failed)).toBe('all dials failed: refused by a; refused by b; timeout')
})
