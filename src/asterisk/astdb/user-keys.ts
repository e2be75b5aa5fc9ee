/**
 * Reconciles the AstDB keys of user features with the channel `shared_db`. Asterisk does not report
 * keys, so the node checks one when its lamp, a poll or the cluster suggests a difference. A check
 * is a compare-and-set that returns the value, and so never overwrites a change unseen.
 *
 * Lamp and key change in either order, and each can change alone. The key wins, since calls follow
 * it.
 */
import type { Clock, Log } from '../../cluster/environment.ts'
import { isCallTargetKey, type UserFeature } from '../../model/user-features.ts'
import type { Link } from '../link/link.ts'
import type { Problem, ProblemTracker } from '../problems.ts'
import { decideAction, seedTime } from '../reconciler/action.ts'
import type { ClusterChannel } from '../reconciler/cluster-channel.ts'
import type { Ledger } from '../reconciler/ledger.ts'
import { logReport, timeOfChange, classifyReport, type Report } from '../reconciler/report.ts'
import type { AsteriskSettings } from '../settings.ts'
import type { DialplanClient } from './dialplan-client.ts'
import { isSafeValue, offValue, parseUserKey, type UserKey } from './keys.ts'
import type { MismatchTracker } from './mismatches.ts'
import type { Poller } from './poller.ts'
import type { RequestAttempt, RequestQueue } from './request-queue.ts'

/** A lamp that has differed from its key for this time is not half of a change, and is corrected. */
const correctLampAfterMs = 5000

/** Asterisk saves AstDB once a second. After this time, a crash cannot revert a key. */
const astDbFlushDelayMs = 5000

/**
 * Why a key is checked, which decides the time of a change that the check finds.
 *
 * - `lamp`: the lamp has announced a change, which happens now.
 * - `comparison`: a poll or the cluster differs. The change has happened since the previous read.
 */
type CheckTrigger = 'lamp' | 'comparison'

export interface UserKeyReconcilerOptions {
  readonly features: readonly UserFeature[]
  readonly settings: AsteriskSettings
  /** Whether a device has the reducer `latest`. */
  readonly isLatest: (device: string) => boolean
  readonly cluster: ClusterChannel<'shared_db'>
  readonly ledger: Ledger
  readonly link: Link
  readonly dialplan: DialplanClient
  readonly queue: RequestQueue
  readonly poller: Poller
  readonly mismatches: MismatchTracker
  readonly problems: ProblemTracker
  readonly clock: Clock
  readonly log: Log
}

export class UserKeyReconciler {
  /** Whether the lamp of each key is on. A filter in pjsip.conf can hide a lamp. */
  readonly #isLampOnByKey = new Map<string, boolean>()
  /** The trigger of each queued check. Default: `comparison`. */
  readonly #checkTriggers = new Map<string, CheckTrigger>()
  /** The wall time at which each key was last read. */
  readonly #lastReadAtMs = new Map<string, number>()

  constructor(private readonly options: UserKeyReconcilerOptions) {}

  // What triggers a check

  reconcile(key: string): void {
    const { cluster, ledger, link } = this.options
    if (!link.isInStep || this.#parseKey(key) === undefined) return

    const { observed, unacknowledged } = ledger.get(key)
    const clusterTime = cluster.timeOfWinner(key)
    const action = decideAction({
      desired: this.#desiredValueOf(key),
      observed,
      unacknowledged,
      hasJoined: cluster.hasJoined,
      canSeed: observed !== offValue && clusterTime === undefined,
    })

    switch (action.kind) {
      case 'seed':
        return cluster.publish(key, action.value, { time: seedTime })
      case 'confirm':
        return ledger.update(key, { syncedTime: clusterTime })
      case 'send':
      case 'await':
        // Only the reply to a check acknowledges a write.
        return this.#ensureCheck(key, 'comparison')
      case 'leave':
        return
    }
  }

  /** Takes the report of any device. Ignores all but the lamps of user features. */
  onLampReport(device: string, { value, isLive }: Report): void {
    const { features, mismatches } = this.options
    const userKey = parseUserKey(features, 'lamp', device)
    if (userKey === undefined) return

    const isOn = value === 'BUSY' || value === 'INUSE'
    if (isOn !== this.#isLampOnByKey.get(userKey.key)) mismatches.clear(userKey.key)
    this.#isLampOnByKey.set(userKey.key, isOn)

    if (isLive) this.#enqueueCheck(userKey, 'lamp')
    else if (isOn) this.#enqueueCheck(userKey, 'comparison')
  }

  /** Reads each call target that is in use, and some of the other keys. */
  poll(): void {
    const { ledger, poller } = this.options
    const keys = [...new Set([...ledger.keys(), ...this.#isLampOnByKey.keys()])]
    const rotatedKeys = poller.advanceRotation(keys)
    const isInUse = (key: string): boolean => (ledger.get(key).observed ?? offValue) !== offValue

    const users = keys
      .filter((key) => rotatedKeys.has(key) || (isCallTargetKey(key) && isInUse(key)))
      .flatMap((key) => this.#parseKey(key)?.user ?? [])
    poller.read([...new Set(users)], (key, value) => this.#onPolled(key, value))
  }

  /** A poll only triggers a check, since a write can overtake its reply. */
  #onPolled(key: string, value: string | undefined): void {
    const { ledger, link, clock } = this.options
    const { observed } = ledger.get(key)
    const isOff = (value ?? offValue) === offValue
    const isUnused = isOff && observed === undefined && !this.#isLampOnByKey.has(key)
    if (isUnused || !link.isInStep) return

    if (observed === undefined || value !== observed) return this.#ensureCheck(key, 'comparison')
    this.#lastReadAtMs.set(key, clock.wallMs())
    this.reconcile(key)
  }

  /** AstDB can have lost its last changes. An earlier value that returns is an echo. */
  onAsteriskRestart(): void {
    const { ledger } = this.options
    this.#isLampOnByKey.clear()
    for (const key of ledger.keys()) {
      const { unacknowledged, unsaved = [] } = ledger.get(key)
      ledger.update(key, { unacknowledged: [...unsaved, ...unacknowledged], unsaved: undefined })
    }
  }

  /** Any key can have changed, at any time since the link was last in step. */
  onCaughtUp(): void {
    const { ledger, cluster } = this.options
    this.#checkTriggers.clear()
    for (const key of [...ledger.keys(), ...cluster.keys()]) this.#ensureCheck(key, 'comparison')
  }

  /** A check that is already queued keeps its trigger. */
  #ensureCheck(key: string, trigger: CheckTrigger): void {
    const userKey = this.#parseKey(key)
    if (userKey !== undefined && !this.options.queue.has(key)) this.#enqueueCheck(userKey, trigger)
  }

  #enqueueCheck(userKey: UserKey, trigger: CheckTrigger): void {
    const { key } = userKey
    this.#checkTriggers.set(key, trigger)
    this.options.queue.add({ key, isUrgent: false, send: (done) => this.#sendCheck(userKey, done) })
  }

  // The check

  #sendCheck(userKey: UserKey, done: () => void): RequestAttempt {
    const { ledger, dialplan, link } = this.options
    const { feature, user, key } = userKey
    const trigger = this.#checkTriggers.get(key) ?? 'comparison'
    this.#checkTriggers.delete(key)

    // A key that was never read is read first.
    const { observed } = ledger.get(key)
    const oldValue = observed ?? offValue
    const newValue = observed === undefined ? offValue : (this.#desiredValueOf(key) ?? observed)
    const isWrite = newValue !== oldValue
    if (isWrite) ledger.expectEcho(key, newValue)

    const cancel = dialplan.call({
      extension: feature.name,
      args: [user, oldValue, newValue, ...(this.#mustCorrectLamp(userKey) ? ['light'] : [])],
      onResponse: (isAccepted) => {
        if (!isAccepted) this.#raiseNoDialplan()
      },
      onReply: (value) => {
        // The queue repeats a failed write after its timeout.
        if (isWrite && value === oldValue) return this.#recordMismatch(key, writeFailedProblem(key))
        this.#onCheckResult(userKey, value, trigger)
        done()
      },
    })
    const onTimeout = (): void => {
      if (link.isInStep) this.#raiseNoDialplan()
      this.#ensureCheck(key, trigger)
    }
    return { cancel, onTimeout }
  }

  #onCheckResult(userKey: UserKey, value: string, trigger: CheckTrigger): void {
    const { ledger, mismatches, problems, clock, log } = this.options
    const { key } = userKey
    problems.clear('no-dialplan')
    if (!isSafeValue(value)) {
      logReport(log, key, value, { kind: 'ignored', rule: 'invalid' })
      return this.#recordMismatch(key, unsafeValueProblem(key))
    }

    if (value !== ledger.get(key).observed) mismatches.clear(key)
    this.#compareLamp(userKey, value)

    // The lamp can have announced the change while the check was in flight.
    const isLive = trigger === 'lamp' || this.#checkTriggers.get(key) === 'lamp'
    const notBeforeMs = this.#lastReadAtMs.get(key)
    this.#lastReadAtMs.set(key, clock.wallMs())
    this.#applyReport(key, { value, first: value, isLive, notBeforeMs })
  }

  #applyReport(key: string, report: Report): void {
    const { cluster, ledger, log } = this.options
    const record = ledger.get(key)
    // A feature that was never seen was off until its lamp announced a change.
    const observed = report.isLive ? (record.observed ?? offValue) : record.observed
    const verdict = classifyReport(report, { ...record, observed })
    logReport(log, key, report.value, verdict)

    this.#recordObservedValue(key, report.value)
    if (verdict.kind === 'change') {
      cluster.publish(key, report.value, { time: timeOfChange(report, record) })
    }
    this.reconcile(key)
  }

  /** Records a value, and remembers the previous ones until Asterisk has saved it. */
  #recordObservedValue(key: string, value: string): void {
    const { cluster, ledger, link, clock } = this.options
    const { observed: previous = offValue, unsaved: previousUnsaved } = ledger.get(key)
    const unsaved =
      previous === value ? previousUnsaved : [...new Set(previousUnsaved).add(previous)]
    ledger.update(key, { observed: value, unacknowledged: [], unsaved })
    if (unsaved === undefined) return

    clock.after(astDbFlushDelayMs, () => {
      const isSaved = link.isInStep && ledger.get(key).unsaved === unsaved
      if (isSaved && !cluster.isClosed) ledger.update(key, { unsaved: undefined })
    })
  }

  #desiredValueOf(key: string): string | undefined {
    const { cluster, settings } = this.options
    if (settings.mode !== 'bridge') return undefined

    const value = cluster.hasTombstone(key) ? offValue : cluster.get(key)
    return value !== undefined && isSafeValue(value) ? value : undefined
  }

  #parseKey(key: string): UserKey | undefined {
    return parseUserKey(this.options.features, 'key', key)
  }

  // Mismatches

  #compareLamp(userKey: UserKey, value: string): void {
    const { key } = userKey
    const isOn = value !== offValue
    const isLampOn = this.#isLampOnByKey.get(key)
    if (isOn === (isLampOn ?? false)) return this.options.mismatches.clear(key)

    const isLampHidden = isLampOn === undefined
    this.#recordMismatch(
      key,
      isLampHidden ? undefined : lampMismatchProblem(userKey, isOn ? 'on' : 'off'),
    )
  }

  /** A lamp with the reducer `latest` belongs to the cluster, and is left to it. */
  #mustCorrectLamp({ key, lamp }: UserKey): boolean {
    const { settings, isLatest, mismatches } = this.options
    if (settings.mode !== 'bridge' || isLatest(lamp)) return false
    return mismatches.ageMs(key) >= correctLampAfterMs
  }

  #recordMismatch(key: string, problem: Problem | undefined): void {
    this.options.mismatches.record(key, problem, () => this.#ensureCheck(key, 'lamp'))
  }

  #raiseNoDialplan(): void {
    this.options.problems.raise('no-dialplan', {
      message:
        'The dialplan for the setting follow does not answer, so do not disturb and forwarding are not replicated.',
    })
  }
}

const writeFailedProblem = (key: string): Problem => ({
  message: `Asterisk does not write ${key}, so it differs from the other servers.`,
  remedy: 'See the Asterisk log.',
})

const unsafeValueProblem = (key: string): Problem => ({
  message: `${key} is not replicated, because its value has characters other than digits, letters, +, * and #.`,
  remedy: 'Set another value, or clear it.',
})

const lampMismatchProblem = ({ feature, key, lamp }: UserKey, position: 'on' | 'off'): Problem => ({
  message: `${key} is ${position} in AstDB, but its BLF lamp is not.`,
  remedy: `Run asterisk -rx "devstate change ${lamp} ${feature.lamp[position]}".`,
})
