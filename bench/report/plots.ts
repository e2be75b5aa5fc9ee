/**
 * Renders an experiment's results as SVG with Observable Plot. Dots mark medians, and bars span the 5th
 * to 95th percentile.
 */
import * as Plot from '@observablehq/plot'
import { parseHTML } from 'linkedom'
import type { Curve, Timeline } from '../harness/experiment.ts'
import { labelOf, measuresOf, type ExperimentResult, type ResultRow, type RowId } from './result.ts'
import { formatFigure, formatCapped, summarise, type Summary } from './statistics.ts'

const width = 900
const fontSize = 13
/** A generous estimate, because the reader's browser chooses the font. */
const characterWidth = 0.6 * fontSize
/**
 * Minimum number of points for drawing a curve. A line through only two points would suggest a
 * trend that was not measured.
 */
const minCurvePoints = 3
const blue = '#3b82f6'
const orange = '#d97706'

/**
 * Light and dark styles for a figure. It paints its own background, because the theme of the
 * embedding web page can differ from the browser's.
 */
const theme = `.figure { color: #1f2328; background: #fff }
@media (prefers-color-scheme: dark) { .figure { color: #e6edf3; background: #0d1117 } }`

const titledX = { labelAnchor: 'center', labelArrow: 'none', labelOffset: 40 } as const
const titledY = { labelArrow: 'none', grid: true, nice: 5, ticks: 5 } as const
const spreadBar = { stroke: colourOf, strokeWidth: 7, strokeOpacity: 0.5 }

type Point = RowId & Summary
type Panel = Plot.PlotOptions & { readonly height: number }

interface HorizontalAxis {
  readonly scale: Plot.ScaleOptions
  readonly mark: Plot.Markish
}

/** Returns an SVG document with a panel for each measured column, or with the timeline if there is one. */
export function renderPlot({ timeline, rows, experiment }: ExperimentResult): string {
  if (timeline !== undefined) return renderFigure([[timelinePanel(timeline)]])

  const grid: Panel[][] = []
  let otherRows = rows
  for (const curve of experiment.curves ?? []) {
    const curveRows = rows.filter(({ name }) => curve.rows?.test(name) ?? true)
    if (new Set(curveRows.map(({ name }) => name)).size < minCurvePoints) continue

    otherRows = otherRows.filter((row) => !curveRows.includes(row))
    const measures = measuresOf(curveRows)
    const panels = measures.map((measure) =>
      curvePanel(measure, pointsOf(curveRows, measure), curve),
    )
    const titleWidth = characterWidth * Math.max(...measures.map(({ length }) => length))
    const preferredColumns = [1, 2, 4].includes(panels.length) ? 2 : 3
    const columns = Math.max(1, Math.min(preferredColumns, Math.floor(width / titleWidth)))
    while (panels.length > 0) {
      grid.push(panels.splice(0, columns).map((panel) => ({ ...panel, width: width / columns })))
    }
  }

  const labelLength = Math.max(...otherRows.map((row) => labelOf(row).length))
  for (const measure of measuresOf(otherRows)) {
    grid.push([rowsPanel(measure, pointsOf(otherRows, measure), labelLength, experiment.limitMs)])
  }
  return renderFigure(grid)
}

function pointsOf(rows: readonly ResultRow[], measure: string): Point[] {
  return rows.flatMap(({ samples, ...id }) => {
    const values = samples.get(measure) ?? []
    return values.length === 0 ? [] : [{ ...id, ...summarise(values) }]
  })
}

function curvePanel(measure: string, points: readonly Point[], axis: Curve): Panel {
  const x = ({ name }: Point): number => Number.parseFloat(name)
  const baseline = points.find((point) => point.baseline !== undefined)?.baseline
  const legend = baseline === undefined ? [] : [`● ${baseline}`]
  const horizontal =
    axis.scale === 'log' ? logAxis(axis.label, points.map(x)) : linearAxis(axis.label)

  return {
    height: 260,
    marginTop: 36,
    marginLeft: 54,
    x: { ...horizontal.scale, inset: 12 },
    y: { ...titledY, label: measure, domain: domainFromZero(points) },
    marks: [
      horizontal.mark,
      Plot.frame({ anchor: 'left' }),
      Plot.ruleY([0]),
      Plot.ruleX(points, { x, y1: 'low', y2: 'high', ...spreadBar }),
      Plot.line(points, { x, y: 'median', z: colourOf, stroke: colourOf, sort: x }),
      Plot.dot(points, { x, y: 'median', fill: colourOf, r: 4 }),
      Plot.text(legend, { frameAnchor: 'top-left', dx: 8, fill: orange }),
    ],
  }
}

/**
 * Builds a panel that shows the median and spread of each table row along a horizontal axis. The
 * axis is logarithmic if the values differ by more than a factor of 50.
 */
function rowsPanel(
  measure: string,
  points: readonly Point[],
  labelLength: number,
  limitMs?: number,
): Panel {
  const lowest = Math.min(...points.map(({ low }) => low))
  const highest = Math.max(...points.map(({ high }) => high))
  const isWide = lowest > 0 && highest > 50 * lowest
  const horizontal = isWide
    ? logAxis(measure, decadesAround(lowest, highest))
    : linearAxis(measure, domainFromZero(points))
  const text = ({ median }: Point): string => formatCapped(median, limitMs)

  return {
    height: 70 + 34 * points.length,
    marginTop: 16,
    marginLeft: 20 + characterWidth * labelLength,
    marginRight: 70,
    x: { ...horizontal.scale, grid: true, insetLeft: 20 },
    y: { domain: points.map(labelOf), label: null },
    marks: [
      horizontal.mark,
      Plot.frame({ anchor: 'left' }),
      Plot.frame({ anchor: 'bottom' }),
      Plot.ruleY(points, { y: labelOf, x1: 'low', x2: 'high', ...spreadBar }),
      Plot.dot(points, { y: labelOf, x: 'median', fill: colourOf, r: 4 }),
      Plot.text(points, { y: labelOf, x: 'median', text, dy: -12 }),
    ],
  }
}

function timelinePanel({ title, moments, partitionedAt, healedAt, convergedAt }: Timeline): Panel {
  const secondsOf = (at: number): number => (at - moments[0]!.at) / 1000
  const steps = moments.map(({ at, keys }) => [secondsOf(at), keys])
  const partition = { x1: secondsOf(partitionedAt), x2: secondsOf(healedAt) }
  const peak = moments.reduce((most, moment) => (moment.keys > most.keys ? moment : most))

  const note = (text: string, at: number, dy: number): Plot.Markish =>
    Plot.text([text], { x: secondsOf(at), frameAnchor: 'top-left', dx: 8, dy })

  return {
    height: 310,
    marginTop: 36,
    marginLeft: 54,
    x: { ...titledX, label: 'time (s)' },
    y: { ...titledY, label: `keys that differ between ${title}`, insetTop: 28 },
    marks: [
      Plot.rect([partition], { x1: 'x1', x2: 'x2', fill: orange, fillOpacity: 0.15 }),
      Plot.frame({ anchor: 'left' }),
      Plot.ruleY([0]),
      Plot.line(steps, { curve: 'step-after', stroke: blue, strokeWidth: 2 }),
      note('network partition', partitionedAt, 8),
      note('states dropped', peak.at, 40),
      // The healing can be too short to leave room for this note after its start.
      Plot.text([`converged after ${formatFigure(convergedAt - healedAt)} ms`], {
        frameAnchor: 'top-right',
        dy: 8,
      }),
    ],
  }
}

function colourOf({ baseline }: Point): string {
  return baseline === undefined ? blue : orange
}

function domainFromZero(points: readonly Point[]): [number, number] {
  const highest = Math.max(...points.map(({ high }) => high))
  return [0, highest > 0 ? highest : 1]
}

function linearAxis(label: string, domain?: readonly number[]): HorizontalAxis {
  return { scale: { domain, ticks: 5 }, mark: Plot.axisX({ ...titledX, label, ticks: 5 }) }
}

/**
 * Builds a logarithmic x axis with a tick at each value. Labels are set through `text`, because
 * with `tickFormat` Plot leaves ticks such as 60 unlabelled.
 */
function logAxis(label: string, values: readonly number[]): HorizontalAxis {
  const ticks = [...new Set(values)]
  const text = (tick: number): string => tick.toLocaleString('en')
  return {
    scale: { type: 'log', domain: [Math.min(...ticks), Math.max(...ticks)], ticks },
    mark: Plot.axisX(ticks, { ...titledX, label: `${label}, log scale`, text }),
  }
}

function decadesAround(lowest: number, highest: number): number[] {
  const first = Math.floor(Math.log10(lowest))
  const last = Math.ceil(Math.log10(highest))
  return Array.from({ length: last - first + 1 }, (_, index) => 10 ** (first + index))
}

/**
 * Arranges panels in a grid within one SVG document. Plot's own facets cannot be used, because they
 * share their scales and our panels have different units.
 */
function renderFigure(grid: readonly (readonly Panel[])[]): string {
  const { document } = parseHTML('<html></html>')
  const common = {
    document,
    width,
    marginBottom: 50,
    style: { fontSize: `${fontSize}px` },
  }
  const groups: string[] = []
  let height = 0

  for (const panelRow of grid) {
    for (const [column, panel] of panelRow.entries()) {
      const { outerHTML } = Plot.plot({ ...common, ...panel })
      groups.push(
        `<g transform="translate(${column * (panel.width ?? width)} ${height})">${outerHTML}</g>`,
      )
    }
    height += Math.max(...panelRow.map((panel) => panel.height))
  }

  return `<svg xmlns="http://www.w3.org/2000/svg" class="figure" width="${width}" height="${height}" viewBox="-8 -8 ${width + 16} ${height + 16}">
<style>${theme}</style>
${groups.join('\n')}
</svg>
`
}
