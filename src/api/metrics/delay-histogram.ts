/**
 * A Prometheus histogram of replication delay: how long changes from each of the other servers take
 * to reach this node. The histogram is hand-written, because prom-client 15 validates and hashes
 * the labels on every observation.
 */
import type { Node } from '../../cluster/node.ts'
import type { MemberView, NodeEvents } from '../../cluster/views.ts'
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
/** How often a new server makes the histogram drop old ones, which matters if nobody scrapes it. */
const pruneIntervalMs = 60_000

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
  /**
   * When each server joined the cluster or came back. Values that a server wrote before then arrive
   * through a catch-up sync, so their age must not be recorded as replication delay.
   */
  readonly #aliveSinceByEntity = new Map<string, number>()

  constructor(
    private readonly node: Node,
    { clock, shutdownSignal: signal }: Pick<EventHistory, 'clock' | 'shutdownSignal'>,
  ) {
    const startedAt = clock.wallMs()
    let prunedAt = clock.now()

    const onMember = ({ entity, from, to }: NodeEvents['member']): void => {
      if (to !== 'alive' || from === 'suspect') return

      if (clock.now() >= prunedAt + pruneIntervalMs) {
        prunedAt = clock.now()
        this.#retainOnly(this.#listServers())
      }
      this.#aliveSinceByEntity.set(entity, clock.wallMs())
    }

    const onEntry = ({ entity, value, time }: NodeEvents['entry']): void => {
      if (value === undefined || entity === node.entity) return
      if (time < (this.#aliveSinceByEntity.get(entity) ?? startedAt)) return

      const delayMs = clock.wallMs() - time
      if (delayMs <= maxDelayMs) this.#recordDelay(entity, Math.max(0, delayMs))
    }

    node.addEventListener('member', ({ detail }) => onMember(detail), { signal })
    node.addEventListener('entry', ({ detail }) => onEntry(detail), { signal })
  }

  /** Renders the histogram in the Prometheus text format. */
  formatMetrics(): string {
    const servers = this.#listServers()
    this.#retainOnly(servers)

    const lines = [...this.#seriesByEntity].flatMap(([entity, { counts, sumMs }]) => {
      const labels = `member="${servers.get(entity)!.name.replaceAll(/["\\]/g, '\\$&')}",entity="${entity}"`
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

  /** Returns the members that have not left, by entity ID. A pair is named after its active server. */
  #listServers(): Map<string, MemberView> {
    const servers = new Map<string, MemberView>()
    for (const member of this.node.members()) {
      if (member.status === 'left' || (member.standby && servers.has(member.entity))) continue
      servers.set(member.entity, member)
    }
    return servers
  }

  /** A temporary node has a new entity ID at each start, so old series would pile up. */
  #retainOnly(servers: ReadonlyMap<string, MemberView>): void {
    for (const byEntity of [this.#seriesByEntity, this.#aliveSinceByEntity]) {
      for (const entity of byEntity.keys()) if (!servers.has(entity)) byEntity.delete(entity)
    }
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
