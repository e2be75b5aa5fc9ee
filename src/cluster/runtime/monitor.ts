/**
 * The one place that lists the conditions of a node. It compares that list with the last one, and
 * reports what has begun and what is over.
 */
import {
  conditionKinds,
  isLibraryConditionKind,
  formatCondition,
  type Condition,
  type Symptom,
} from '../../model/condition.ts'
import type { Cancel } from '../environment.ts'
import { absenceSymptomsOf } from '../inspection/absences.ts'
import { toAlarm, alarmSymptomsOf } from '../inspection/alarms.ts'
import type { InspectedNode } from '../inspection/inspected.ts'
import { activeIncarnationOf } from '../inspection/members.ts'
import type { NodeStore } from '../storage/node-store.ts'
import type { AlarmEvent } from '../views.ts'
import type { NodeListeners } from './reporter.ts'

/** After this time of a run, a pending condition is an alarm. FreePBX needs a minute to boot. */
const bootGraceMs = 90_000

/** A node that has joined finds the alarms of its last run again within this time. */
const recurrenceWindowMs = 10_000

export type AlarmPhase = AlarmEvent['phase']

/** What the daemon and its bridge add to a node. It outlasts a run. */
export interface MonitorPlugins {
  readonly rules: Set<() => Iterable<Symptom>>
  readonly observers: Set<(condition: Condition, phase: AlarmPhase) => void>
}

type MonitorDependencies = InspectedNode & {
  readonly store: Pick<NodeStore, 'alarms' | 'persistAlarms'>
}

export class Monitor {
  readonly #startedAt: number
  #joinedAt: number | undefined
  /** The conditions that have begun and are not over, each with its first message. */
  #activeConditions = new Map<string, Condition>()
  /** The alarms of the last run, until they have begun again or are over. */
  readonly #restoredAlarms: Map<string, Condition>
  #cancelUpdate: Cancel = () => {}

  constructor(
    private readonly deps: MonitorDependencies,
    private readonly plugins: MonitorPlugins,
    private readonly listeners: NodeListeners,
    /** A node that leaves reports nothing more, since it takes its own parts down. */
    private readonly leaving: AbortSignal,
  ) {
    this.#startedAt = deps.settings.clock.now()
    this.#restoredAlarms = indexById(deps.store.alarms)
  }

  /** How many `Alarm`s have begun and are not over. Notes, such as `unheard`, are not counted. */
  get alarmCount(): number {
    const active = [...this.#activeConditions.values()]
    return active.filter(
      ({ kind, severity }) => isLibraryConditionKind(kind) && severity === 'alarm',
    ).length
  }

  /** Whether this alarm has begun and is not over. */
  isRaised(alarm: Pick<Condition, 'kind' | 'subject'>): boolean {
    return this.#activeConditions.has(conditionIdOf({ ...alarm, severity: 'alarm' }))
  }

  conditions(): Condition[] {
    const pluginSymptoms = [...this.plugins.rules].flatMap((rule) => [...rule()])
    const symptoms = [
      ...absenceSymptomsOf(this.deps),
      ...alarmSymptomsOf(this.deps),
      ...pluginSymptoms,
    ]
    return symptoms.map((symptom) => this.#toCondition(symptom))
  }

  /** Changes of one turn share an update. */
  updateSoon(): void {
    this.#cancelUpdate()
    this.#cancelUpdate = this.deps.settings.clock.after(0, () => this.update())
  }

  /** Call it once for each heartbeat. */
  update(): void {
    if (this.leaving.aborted) return
    const { settings, readiness, store } = this.deps
    if (readiness.hasJoined) this.#joinedAt ??= settings.clock.now()

    const previous = this.#activeConditions
    const current = indexById(
      this.conditions().filter((condition) => this.#isWorthReporting(condition)),
    )
    this.#activeConditions = new Map(
      [...current].map(([id, condition]) => [id, previous.get(id) ?? condition]),
    )

    for (const [id, condition] of current) if (!previous.has(id)) this.#report(condition, 'begun')
    for (const [id, condition] of previous) if (!current.has(id)) this.#report(condition, 'over')
    this.#reconcileRestoredAlarms()

    const alarms = [...this.#activeConditions.values()].filter(
      ({ severity }) => severity === 'alarm',
    )
    store.persistAlarms([...alarms, ...this.#restoredAlarms.values()])
  }

  #toCondition(symptom: Symptom): Condition {
    const { memberlist, settings, readiness } = this.deps
    const { severity, remedy } = conditionKinds[symptom.kind]
    const { entity = memberlist.self.feed.entity } = symptom
    const activeIncarnation =
      entity === memberlist.self.feed.entity
        ? memberlist.self
        : activeIncarnationOf(memberlist, entity)
    const server = activeIncarnation?.description?.name ?? entity
    const condition = { subject: '', severity, entity, server, remedy, ...symptom }
    if (condition.severity !== 'pending') return condition

    const alarm: Condition = { ...condition, severity: 'alarm' }
    const isAlreadyAlarm =
      this.isRaised(alarm) ||
      (this.#restoredAlarms.has(conditionIdOf(alarm)) && readiness.hasJoined)
    const isOverdue = settings.clock.now() >= this.#startedAt + bootGraceMs
    return isAlreadyAlarm || isOverdue ? alarm : condition
  }

  /** In its first moments, every node misses all other servers. */
  #isWorthReporting({ severity }: Condition): boolean {
    const { clock, heartbeatMs } = this.deps.settings
    return severity !== 'pending' || clock.now() >= this.#startedAt + 2 * heartbeatMs
  }

  #reconcileRestoredAlarms(): void {
    const hasWindowElapsed =
      this.deps.settings.clock.now() >= (this.#joinedAt ?? Infinity) + recurrenceWindowMs
    for (const [id, condition] of this.#restoredAlarms) {
      const hasRecurred = this.#activeConditions.has(id)
      if (hasRecurred || hasWindowElapsed) this.#restoredAlarms.delete(id)
      if (!hasRecurred && hasWindowElapsed) this.#logAndNotify(condition, 'over')
    }
  }

  #report(condition: Condition, phase: AlarmPhase): void {
    this.#logAndNotify(condition, phase)

    const { kind } = condition
    if (isLibraryConditionKind(kind)) {
      this.listeners.emit('alarm', { ...toAlarm({ ...condition, kind }), phase })
    }
  }

  /** An alarm is resolved with the message with which it began, so that a reader can pair the two. */
  #logAndNotify(condition: Condition, phase: AlarmPhase): void {
    const { log } = this.deps.settings
    const prefix = condition.kind === 'asterisk' ? 'asterisk: ' : ''
    const message = formatCondition(condition)

    const isWarning = condition.severity === 'alarm' || isLibraryConditionKind(condition.kind)
    if (phase === 'begun') log[isWarning ? 'warn' : 'info'](prefix + message)
    if (!isWarning) return

    if (phase === 'over') log.info(`${prefix}Resolved: ${message}`)
    for (const observe of this.plugins.observers) observe(condition, phase)
  }
}

/** A pending condition that becomes an alarm begins anew. */
const conditionIdOf = ({
  kind,
  subject,
  severity,
}: Pick<Condition, 'kind' | 'subject' | 'severity'>): string => `${severity} ${kind} ${subject}`

const indexById = (conditions: readonly Condition[]): Map<string, Condition> =>
  new Map(conditions.map((condition) => [conditionIdOf(condition), condition]))
