/**
 * How long the changes of each other server take to arrive here, as a histogram for Prometheus.
 * That of prom-client 15 checks and hashes the labels for each change.
 */
import type { Node } from '../../cluster/node.ts'
import type { NodeEvents } from '../../cluster/views.ts'
import type { EventHistory } from '../events/history.ts'

const metricName = 'lampfield_change_seconds'
const metricHelp = 'From a change on another server to its arrival here, by the clocks of both.'
/** The upper ends of the buckets. */
const bucketBoundsMs = [
  5,
  10,
  25,
  50,
  100,
  250,
  500,
  1000,
  2500,
  5000,
  10_000,
  Number.POSITIVE_INFINITY,
]
/**
 * A server is dead before a change is on its way for this long. What arrives later is a copy of an
 * older value.
 */
const maxDelayMs = 60_000

interface Series {
  /** For each bucket, without those of the shorter ones. */
  readonly counts: number[]
  sumMs: number
}

export class DelayHistogram {
  readonly #seriesByEntity = new Map<string, Series>()

  constructor(
    node: Node,
    readonly history: Pick<EventHistory, 'clock' | 'closing' | 'nameOf'>,
  ) {
    const { clock, closing: signal } = history
    const startedAt = clock.wallMs()
    /** What a server reports when it joins or is back can be old. */
    const aliveSinceByEntity = new Map<string, number>()

    const onMember = ({ entity, from, to }: NodeEvents['member']): void => {
      if (to === 'alive' && from !== 'suspect') aliveSinceByEntity.set(entity, clock.wallMs())
    }

    const onEntry = ({ entity, value, time }: NodeEvents['entry']): void => {
      if (value === undefined || entity === node.entity) return
      if (time < (aliveSinceByEntity.get(entity) ?? startedAt)) return

      const delayMs = clock.wallMs() - time
      if (delayMs <= maxDelayMs) this.#recordDelay(entity, Math.max(0, delayMs))
    }

    node.addEventListener('member', ({ detail }) => onMember(detail), { signal })
    node.addEventListener('entry', ({ detail }) => onEntry(detail), { signal })
  }

  /** In the text format of Prometheus. */
  formatMetrics(): string {
    const lines = [...this.#seriesByEntity].flatMap(([entity, { counts, sumMs }]) => {
      const labels = `member="${this.history.nameOf(entity).replaceAll(/["\\]/g, '\\$&')}",entity="${entity}"`
      let cumulativeCount = 0
      const buckets = bucketBoundsMs.map((boundMs, index) => {
        cumulativeCount += counts[index]!
        return `${metricName}_bucket{le="${Number.isFinite(boundMs) ? boundMs / 1000 : '+Inf'}",${labels}} ${cumulativeCount}`
      })
      return [
        ...buckets,
        `${metricName}_sum{${labels}} ${sumMs / 1000}`,
        `${metricName}_count{${labels}} ${cumulativeCount}`,
      ]
    })
    return [
      `# HELP ${metricName} ${metricHelp}`,
      `# TYPE ${metricName} histogram`,
      ...lines,
      '',
    ].join('\n')
  }

  #recordDelay(entity: string, delayMs: number): void {
    let series = this.#seriesByEntity.get(entity)
    if (series === undefined) {
      series = { counts: bucketBoundsMs.map(() => 0), sumMs: 0 }
      this.#seriesByEntity.set(entity, series)
    }
    series.counts[bucketBoundsMs.findIndex((boundMs) => delayMs <= boundMs)]! += 1
    series.sumMs += delayMs
  }
}
