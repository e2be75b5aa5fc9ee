/**
 * How long the changes of each other server take to arrive here, as a histogram for Prometheus.
 * That of prom-client 15 checks and hashes the labels for each change.
 */
import type { Node } from '../../cluster/node.ts'
import type { NodeEvents } from '../../cluster/views.ts'
import type { History } from '../events/history.ts'

const name = 'lampfield_change_seconds'
const help = 'From a change on another server to its arrival here, by the clocks of both.'
/** The upper ends of the buckets. */
const boundsMs = [5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000, Number.POSITIVE_INFINITY]
/**
 * A server is dead before a change is on its way for this long. What arrives later is a copy of an
 * older value.
 */
const delayMaxMs = 60_000

interface Series {
  /** For each bucket, without those of the shorter ones. */
  readonly counts: number[]
  sumMs: number
}

export class Delays {
  readonly #byEntity = new Map<string, Series>()

  constructor(
    node: Node,
    readonly history: Pick<History, 'clock' | 'closing' | 'nameOf'>,
  ) {
    const { clock, closing: signal } = history
    const startedAt = clock.wallMs()
    /** What a server reports when it joins or is back can be old. */
    const backSince = new Map<string, number>()

    const onMember = ({ entity, from, to }: NodeEvents['member']): void => {
      if (to === 'alive' && from !== 'suspect') backSince.set(entity, clock.wallMs())
    }

    const onEntry = ({ entity, value, time }: NodeEvents['entry']): void => {
      if (value === undefined || entity === node.entity) return
      if (time < (backSince.get(entity) ?? startedAt)) return

      const delayMs = clock.wallMs() - time
      if (delayMs <= delayMaxMs) this.#count(entity, Math.max(0, delayMs))
    }

    node.addEventListener('member', ({ detail }) => onMember(detail), { signal })
    node.addEventListener('entry', ({ detail }) => onEntry(detail), { signal })
  }

  /** In the text format of Prometheus. */
  text(): string {
    const lines = [...this.#byEntity].flatMap(([entity, { counts, sumMs }]) => {
      const labels = `member="${this.history.nameOf(entity).replaceAll(/["\\]/g, '\\$&')}",entity="${entity}"`
      let count = 0
      const buckets = boundsMs.map((ms, index) => {
        count += counts[index]!
        return `${name}_bucket{le="${Number.isFinite(ms) ? ms / 1000 : '+Inf'}",${labels}} ${count}`
      })
      return [
        ...buckets,
        `${name}_sum{${labels}} ${sumMs / 1000}`,
        `${name}_count{${labels}} ${count}`,
      ]
    })
    return [`# HELP ${name} ${help}`, `# TYPE ${name} histogram`, ...lines, ''].join('\n')
  }

  #count(entity: string, delayMs: number): void {
    let series = this.#byEntity.get(entity)
    if (series === undefined) {
      series = { counts: boundsMs.map(() => 0), sumMs: 0 }
      this.#byEntity.set(entity, series)
    }
    series.counts[boundsMs.findIndex((ms) => delayMs <= ms)]! += 1
    series.sumMs += delayMs
  }
}
