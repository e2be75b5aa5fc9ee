/**
 * A Prometheus histogram of replication delay: how long changes from each of the other servers take
 * to reach this node. The histogram is hand-written, because prom-client 15 validates and hashes
 * the labels on every observation.
 */
import type { Node } from '../../cluster/node.ts'
import type { NodeEvents } from '../../cluster/views.ts'
import type { EventHistory } from '../events/history.ts'

const metricName = 'lampfield_change_seconds'
const metricHelp =
  'Time from a change on another server to its arrival here, measured with the clocks of both servers.'
/** Upper bounds of the histogram buckets. */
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
 * Longest replication delay that the histogram records. A server would normally be declared dead
 * before a change took this long. A value that is older on arrival is therefore assumed to come
 * from a catch-up sync rather than from a new change.
 */
const maxDelayMs = 60_000

interface Series {
  /**
   * Number of observations in each bucket. Unlike the counts that Prometheus receives, these are
   * not cumulative.
   */
  readonly counts: number[]
  sumMs: number
}

export class DelayHistogram {
  readonly #seriesByEntity = new Map<string, Series>()

  constructor(
    node: Node,
    readonly history: Pick<EventHistory, 'clock' | 'shutdownSignal' | 'nameOf'>,
  ) {
    const { clock, shutdownSignal: signal } = history
    const startedAt = clock.wallMs()
    /**
     * When each server joined the cluster or came back. Values that a server wrote before then
     * arrive through a catch-up sync, so their age must not be recorded as replication delay.
     */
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

  /** Renders the histogram in the Prometheus text format. */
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
