/**
 * The one place that lists the conditions of a node. It compares that list with the last one, and
 * reports what has begun and what is over.
 */
import {
  conditionKinds,
  isLibraryKind,
  sentenceOf,
  type Condition,
  type Symptom,
} from '../../model/condition.ts'
import type { Cancel } from '../environment.ts'
import { absencesOf } from '../inspection/absences.ts'
import { alarmOf, alarmSymptomsOf } from '../inspection/alarms.ts'
import type { Inspected } from '../inspection/inspected.ts'
import { speakerOf } from '../inspection/members.ts'
import type { NodeStore } from '../storage/node-store.ts'
import type { AlarmEvent } from '../views.ts'
import type { Listeners } from './reporter.ts'

/** After this time of a run, a pending condition is an alarm. FreePBX needs a minute to boot. */
const bootMs = 90_000

/** A node that has joined finds the alarms of its last run again within this time. */
const recurrenceMs = 10_000

export type Phase = AlarmEvent['phase']

/** What the daemon and its bridge add to a node. It outlasts a run. */
export interface MonitorPlugins {
  readonly rules: Set<() => Iterable<Symptom>>
  readonly observers: Set<(condition: Condition, phase: Phase) => void>
}

type Monitored = Inspected & { readonly store: Pick<NodeStore, 'alarms' | 'keepAlarms'> }

export class Monitor {
  readonly #startedAt: number
  #joinedAt: number | undefined
  /** The conditions that have begun and are not over, each with its first message. */
  #open = new Map<string, Condition>()
  /** The alarms of the last run, until they have begun again or are over. */
  readonly #inherited: Map<string, Condition>
  #cancelUpdate: Cancel = () => {}

  constructor(
    private readonly node: Monitored,
    private readonly plugins: MonitorPlugins,
    private readonly listeners: Listeners,
    /** A node that leaves reports nothing more, since it takes its own parts down. */
    private readonly leaving: AbortSignal,
  ) {
    this.#startedAt = node.settings.clock.now()
    this.#inherited = byId(node.store.alarms)
  }

  /** How many `Alarm`s have begun and are not over. Notes, such as `unheard`, are not counted. */
  get alarmCount(): number {
    const open = [...this.#open.values()]
    return open.filter(({ kind, severity }) => isLibraryKind(kind) && severity === 'alarm').length
  }

  /** Whether this alarm has begun and is not over. */
  isRaised(alarm: Pick<Condition, 'kind' | 'subject'>): boolean {
    return this.#open.has(idOf({ ...alarm, severity: 'alarm' }))
  }

  conditions(): Condition[] {
    const added = [...this.plugins.rules].flatMap((rule) => [...rule()])
    const symptoms = [...absencesOf(this.node), ...alarmSymptomsOf(this.node), ...added]
    return symptoms.map((symptom) => this.#complete(symptom))
  }

  /** Changes of one turn share an update. */
  updateSoon(): void {
    this.#cancelUpdate()
    this.#cancelUpdate = this.node.settings.clock.after(0, () => this.update())
  }

  /** Call it once for each heartbeat. */
  update(): void {
    if (this.leaving.aborted) return
    const { settings, readiness, store } = this.node
    if (readiness.hasJoined) this.#joinedAt ??= settings.clock.now()

    const before = this.#open
    const present = byId(this.conditions().filter((each) => this.#isWorthReporting(each)))
    this.#open = new Map([...present].map(([id, each]) => [id, before.get(id) ?? each]))

    for (const [id, each] of present) if (!before.has(id)) this.#report(each, 'begun')
    for (const [id, each] of before) if (!present.has(id)) this.#report(each, 'over')
    this.#settleInherited()

    const alarms = [...this.#open.values()].filter(({ severity }) => severity === 'alarm')
    store.keepAlarms([...alarms, ...this.#inherited.values()])
  }

  #complete(symptom: Symptom): Condition {
    const { memberlist, settings, readiness } = this.node
    const { severity, remedy } = conditionKinds[symptom.kind]
    const { entity = memberlist.self.feed.entity } = symptom
    const speaker =
      entity === memberlist.self.feed.entity ? memberlist.self : speakerOf(memberlist, entity)
    const server = speaker?.description?.name ?? entity
    const condition = { subject: '', severity, entity, server, remedy, ...symptom }
    if (condition.severity !== 'pending') return condition

    const alarm: Condition = { ...condition, severity: 'alarm' }
    const isKnown =
      this.isRaised(alarm) || (this.#inherited.has(idOf(alarm)) && readiness.hasJoined)
    const isOverdue = settings.clock.now() >= this.#startedAt + bootMs
    return isKnown || isOverdue ? alarm : condition
  }

  /** In its first moments, every node misses all other servers. */
  #isWorthReporting({ severity }: Condition): boolean {
    const { clock, heartbeatMs } = this.node.settings
    return severity !== 'pending' || clock.now() >= this.#startedAt + 2 * heartbeatMs
  }

  #settleInherited(): void {
    const isDecided = this.node.settings.clock.now() >= (this.#joinedAt ?? Infinity) + recurrenceMs
    for (const [id, condition] of this.#inherited) {
      const hasRecurred = this.#open.has(id)
      if (hasRecurred || isDecided) this.#inherited.delete(id)
      if (!hasRecurred && isDecided) this.#announce(condition, 'over')
    }
  }

  #report(condition: Condition, phase: Phase): void {
    this.#announce(condition, phase)

    const { kind } = condition
    if (isLibraryKind(kind)) {
      this.listeners.emit('alarm', { ...alarmOf({ ...condition, kind }), phase })
    }
  }

  /** An alarm is resolved with the message with which it began, so that a reader can pair the two. */
  #announce(condition: Condition, phase: Phase): void {
    const { log } = this.node.settings
    const prefix = condition.kind === 'asterisk' ? 'asterisk: ' : ''
    const sentence = sentenceOf(condition)

    const isLoud = condition.severity === 'alarm' || isLibraryKind(condition.kind)
    if (phase === 'begun') log[isLoud ? 'warn' : 'info'](prefix + sentence)
    if (!isLoud) return

    if (phase === 'over') log.info(`${prefix}Resolved: ${sentence}`)
    for (const observe of this.plugins.observers) observe(condition, phase)
  }
}

/** A pending condition that becomes an alarm begins anew. */
const idOf = ({
  kind,
  subject,
  severity,
}: Pick<Condition, 'kind' | 'subject' | 'severity'>): string => `${severity} ${kind} ${subject}`

const byId = (conditions: readonly Condition[]): Map<string, Condition> =>
  new Map(conditions.map((each) => [idOf(each), each]))
