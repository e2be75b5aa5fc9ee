/** Tests how the bench fits its tables into the width of a terminal. */
import { describe, expect, test } from 'vitest'
import { formatTextTable } from '../report/text-table.ts'

const rows = [
  ['', 'single change (ms)', 'after a partition (ms)', 'after a crash (ms)'],
  ['2 nodes', '1.2 (0.93 to 1.7)', '300 (69 to 830)', '9.1 †'],
  ['8 nodes', '4.4 (3.1 to 7.1)', '570 (270 to 1,000)', '49 †'],
]

const linesAt = (width: number): string[] => formatTextTable(rows, width).split('\n')

describe('a table', () => {
  test('has one line for its titles if it fits', () => {
    expect(linesAt(80)[0]).toBe(
      '         single change (ms)  after a partition (ms)  after a crash (ms)',
    )
  })

  test('wraps its titles first', () => {
    expect(linesAt(60)).toEqual([
      '         single change      after a partition   after a',
      '         (ms)               (ms)                crash (ms)',
      '----------------------------------------------------------',
      '2 nodes  1.2 (0.93 to 1.7)  300 (69 to 830)     9.1 †',
      '8 nodes  4.4 (3.1 to 7.1)   570 (270 to 1,000)  49 †',
    ])
  })

  test('moves each spread below its median if it is too wide', () => {
    expect(linesAt(55).slice(-2)).toEqual([
      '8 nodes  4.4            570             49 †',
      '         (3.1 to 7.1)   (270 to 1,000)',
    ])
  })

  test('continues with the remaining columns below, and repeats the labels', () => {
    const lines = linesAt(40)

    expect(lines.filter(({ length }) => length > 40)).toEqual([])
    expect(lines.slice(-5)).toEqual([
      '',
      '         after a crash (ms)',
      '---------------------------',
      '2 nodes  9.1 †',
      '8 nodes  49 †',
    ])
  })
})
