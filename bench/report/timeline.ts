/** The plot of the keys that differ over time. It is readable on light and dark pages. */
import { format, svg, text } from './report.ts'

export interface Moment {
  readonly at: number
  readonly keys: number
}

interface Events {
  readonly startAt: number
  readonly cutAt: number
  readonly healedAt: number
  readonly equalAt: number
}

const frame = { width: 760, height: 290, left: 50, right: 740, top: 70, bottom: 255 }
const keysPerTick = 100

export function timelineOf(title: string, moments: readonly Moment[], events: Events): string {
  const { width, height, left, right, top, bottom } = frame
  const { startAt, cutAt, healedAt, equalAt } = events
  const spanMs = moments.at(-1)!.at - startAt
  const keysMax = Math.max(...moments.map(({ keys }) => keys))
  const x = (at: number): number => Math.round(left + ((at - startAt) / spanMs) * (right - left))
  const y = (keys: number): number => Math.round(bottom - (keys / keysMax) * (bottom - top))

  const msPerTick = 1000 * Math.ceil(spanMs / 12_000)
  const axes = [
    ...ticks(keysMax, keysPerTick).flatMap((keys) => [
      `<path d="M${left} ${y(keys)}H${right}" stroke="#888" opacity=".3"/>`,
      text(left - 8, y(keys) + 4, String(keys), 'end'),
    ]),
    ...ticks(spanMs, msPerTick).map((ms) =>
      text(x(startAt + ms), bottom + 20, `${ms / 1000} s`, 'middle'),
    ),
  ]

  // Each column of pixels shows the last count within it.
  const columns = new Map(moments.map(({ at, keys }) => [x(at), y(keys)]))
  const steps = [...columns].map(([column, row]) => `H${column}V${row}`).join('')
  const peakAt = moments.find(({ keys }) => keys === keysMax)!.at

  return svg(width, height, [
    text(left, 20, title),
    `<path d="M${x(cutAt)} ${top - 34}H${x(healedAt)}V${bottom}H${x(cutAt)}z" fill="#d97706" opacity=".13"/>`,
    text((x(cutAt) + x(healedAt)) / 2, top - 14, 'network partition', 'middle'),
    ...axes,
    `<path d="M${left} ${y(moments[0]!.keys)}${steps}" fill="none" stroke="#3b82f6" stroke-width="2"/>`,
    text(x(peakAt) + 8, top + 20, 'states dropped'),
    text(right, top - 14, `equal after ${format(equalAt - healedAt)} ms`, 'end'),
  ])
}

const ticks = (max: number, step: number): number[] =>
  Array.from({ length: Math.floor(max / step) + 1 }, (_, index) => index * step)
