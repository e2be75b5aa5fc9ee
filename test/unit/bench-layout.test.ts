/** Tests how the bench fits its text and tables into the width of a terminal. */
import { describe, expect, test } from 'vitest'
import { layOutTable, wrap } from '../../bench/report/text-layout.ts'

const head = ['', 'single change (ms)', 'after a partition (ms)', 'after a crash (ms)']
const body = [
  ['2 nodes', '1.2 (0.93 to 1.7)', '300 (69 to 830)', '9.1 †'],
  ['8 nodes', '4.4 (3.1 to 7.1)', '570 (270 to 1,000)', '49 †'],
]

describe('a table', () => {
  test('has one line for each row if it fits', () => {
    expect(layOutTable(head, body, 80)).toEqual([
      '         single change (ms)  after a partition (ms)  after a crash (ms)',
      '-------  ------------------  ----------------------  ------------------',
      '2 nodes  1.2 (0.93 to 1.7)   300 (69 to 830)         9.1 †',
      '8 nodes  4.4 (3.1 to 7.1)    570 (270 to 1,000)      49 †',
    ])
  })

  test('wraps its titles first', () => {
    expect(layOutTable(head, body, 60).slice(0, 4)).toEqual([
      '         single change      after a partition   after a',
      '         (ms)               (ms)                crash (ms)',
      '-------  -----------------  ------------------  ----------',
      '2 nodes  1.2 (0.93 to 1.7)  300 (69 to 830)     9.1 †',
    ])
  })

  test('moves each spread below its median if it is still too wide', () => {
    expect(layOutTable(head, body, 55).slice(-2)).toEqual([
      '8 nodes  4.4            570             49 †',
      '         (3.1 to 7.1)   (270 to 1,000)',
    ])
  })

  test('continues with the remaining columns below, and repeats the labels', () => {
    const lines = layOutTable(head, body, 40)

    expect(lines.filter(({ length }) => length > 40)).toEqual([])
    expect(lines.slice(-6)).toEqual([
      '',
      '         after a',
      '         crash (ms)',
      '-------  ----------',
      '2 nodes  9.1 †',
      '8 nodes  49 †',
    ])
  })
})

test('text wraps at spaces, and never within a path', () => {
  expect(wrap('Tables and plots: .artifacts/bench/index.html', 12)).toEqual([
    'Tables and',
    'plots:',
    '.artifacts/bench/index.html',
  ])
})
