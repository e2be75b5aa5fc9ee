/**
 * Keeps the keys of user features (do not disturb, call forwarding) the same in AstDB and in the
 * channel `shared_db`.
 *
 * Asterisk does not report changes to a key, only to its lamp. The node therefore checks a key
 * whenever its lamp, a periodic poll or the cluster suggests a difference. A check is a
 * compare-and-set that returns the resulting value, so a check never overwrites a change that the
 * node has not seen.
 *
 * A lamp and its key can change in either order, and either can change without the other. When they
 * disagree the key wins, because the key decides how calls are routed.
 */
import type { Clock } from '../../../engine/basics/clock.ts'
import type { Log } from '../../../engine/basics/log.ts'
import { isCallTargetKey, type UserFeature } from '../../states/user-features.ts'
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

/**
 * How long a lamp must disagree with its AstDB key before the node corrects the lamp. A shorter
 * mismatch may just be a change in progress, since the two are written separately.
 */
const correctLampAfterMs = 5000

/**
 * Time after which a value in AstDB is assumed to be on disk, where a crash of Asterisk cannot
 * revert it. Asterisk flushes AstDB once a second.
 */
const astDbFlushDelayMs = 5000

/**
 * Why the node is checking an AstDB key. If the check finds a change, this decides its timestamp.
 *
 * - `lamp`: the key's lamp has just changed, or an earlier mismatch is being rechecked. The change
 *   is treated as having happened just now.
 * - `comparison`: a routine check, for example after a poll or a change in the cluster. The change
 *   happened at an unknown time since the previous read, and is backdated.
 */
type CheckTrigger = 'lamp' | 'comparison'

export interface UserKeyReconcilerOptions {
  readonly features: readonly UserFeature[]
  readonly settings: AsteriskSettings
  /** Returns whether a device uses the `latest` reducer. */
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
  /**
   * Whether the lamp of each AstDB key is on. A key has no entry if Asterisk has not reported its
   * lamp since Asterisk started, for example because a filter in pjsip.conf hides it.
   */
  readonly #isLampOnByKey = new Map<string, boolean>()
  /** Why each queued read or write of AstDB was requested, by key. The default is `comparison`. */
  readonly #checkTriggers = new Map<string, CheckTrigger>()
  /** The wall-clock time at which each AstDB key was last read. */
  readonly #lastReadAtMs = new Map<string, number>()

  constructor(private readonly options: UserKeyReconcilerOptions) {}

  // The methods below handle the events that make the node read or write an AstDB key.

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
        // Queue a compare-and-set that writes the cluster's value to AstDB. A write counts as
        // confirmed only when the node receives a reply, so queue one even if the value has already
        // been sent (`await`).
        return this.#enqueueCheckIfAbsent(key, 'comparison')
      case 'leave':
        return
    }
  }

  /**
   * Handles a device state from Asterisk. If the device is the lamp of a user feature, the
   * feature's AstDB key may have changed too. The key is therefore reread if the lamp was set just
   * now, or if it is on.
   */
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

  /**
   * Reads AstDB to find keys that changed while their lamp did not. The key of an active call
   * forwarding is read in every poll, because the target number can change while the lamp stays on.
   * The other keys are read a few at a time, in rotation.
   */
  poll(): void {
    const { ledger, poller } = this.options
    const keys = [...new Set([...ledger.keys(), ...this.#isLampOnByKey.keys()])]
    const rotatedKeys = poller.takeNextKeys(keys)
    const isInUse = (key: string): boolean => (ledger.get(key).observed ?? offValue) !== offValue

    const users = keys
      .filter((key) => rotatedKeys.has(key) || (isCallTargetKey(key) && isInUse(key)))
      .flatMap((key) => this.#parseKey(key)?.user ?? [])
    poller.read([...new Set(users)], (key, value) => this.#onPolled(key, value))
  }

  /**
   * Handles the value that a poll read for an AstDB key. That value may already be out of date,
   * because the node may have written the key in the meantime. If the value is unexpected, the node
   * therefore reads the key again instead of publishing the value to the cluster.
   */
  #onPolled(key: string, value: string | undefined): void {
    const { ledger, link, clock } = this.options
    const { observed } = ledger.get(key)
    const isOff = (value ?? offValue) === offValue
    const isUnused = isOff && observed === undefined && !this.#isLampOnByKey.has(key)
    if (isUnused || !link.isInStep) return

    if (observed === undefined || value !== observed) {
      return this.#enqueueCheckIfAbsent(key, 'comparison')
    }
    this.#lastReadAtMs.set(key, clock.wallMs())
    this.reconcile(key)
  }

  /**
   * Handles a restart of Asterisk, which may have crashed and lost its last writes to AstDB. A key
   * can then revert to an earlier value, which must not be published as a change by the user. Each
   * key's recent values are therefore marked as expected, as if this node had written them.
   */
  onAsteriskRestart(): void {
    const { ledger } = this.options
    this.#isLampOnByKey.clear()
    for (const key of ledger.keys()) {
      const { unacknowledged, unsaved = [] } = ledger.get(key)
      ledger.update(key, { unacknowledged: [...unsaved, ...unacknowledged], unsaved: undefined })
    }
  }

  /**
   * Rereads every known AstDB key after the node has connected or reconnected to Asterisk, because
   * any key may have changed while the two were out of touch.
   */
  onCaughtUp(): void {
    const { ledger, cluster } = this.options
    this.#checkTriggers.clear()
    for (const key of [...ledger.keys(), ...cluster.keys()]) {
      this.#enqueueCheckIfAbsent(key, 'comparison')
    }
  }

  /**
   * Queues a check of an AstDB key, unless the key already has one queued. In that case, the new
   * `trigger` is ignored.
   */
  #enqueueCheckIfAbsent(key: string, trigger: CheckTrigger): void {
    const userKey = this.#parseKey(key)
    if (userKey !== undefined && !this.options.queue.has(key)) this.#enqueueCheck(userKey, trigger)
  }

  #enqueueCheck(userKey: UserKey, trigger: CheckTrigger): void {
    const { key } = userKey
    this.#checkTriggers.set(key, trigger)
    this.options.queue.add({ key, isUrgent: false, send: (done) => this.#sendCheck(userKey, done) })
  }

  // The methods below read and write an AstDB key with a single compare-and-set request.

  #sendCheck(userKey: UserKey, done: () => void): RequestAttempt {
    const { ledger, dialplan, link } = this.options
    const { feature, user, key } = userKey
    const trigger = this.#checkTriggers.get(key) ?? 'comparison'
    this.#checkTriggers.delete(key)

    // A compare-and-set needs the key's current value. If the key has never been read, pass the
    // same value as old and new, so that the request only reads.
    const { observed } = ledger.get(key)
    const oldValue = observed ?? offValue
    const newValue = observed === undefined ? offValue : (this.#desiredValueOf(key) ?? observed)
    const isWrite = newValue !== oldValue
    if (isWrite) ledger.expectEcho(key, newValue)

    const cancel = dialplan.call({
      extension: feature.name,
      args: [user, oldValue, newValue, ...(this.#mustCorrectLamp(userKey) ? ['light'] : [])],
      onResponse: (isAccepted) => {
        if (!isAccepted) this.#raiseMissingDialplanProblem()
      },
      onReply: (value) => {
        // If AstDB still has the old value, the write failed. Do not call `done`, so that the queue
        // retries the request after its timeout.
        if (isWrite && value === oldValue) return this.#recordMismatch(key, writeFailedProblem(key))
        this.#onCheckResult(userKey, value, trigger)
        done()
      },
    })
    const onTimeout = (): void => {
      if (link.isInStep) this.#raiseMissingDialplanProblem()
      this.#enqueueCheckIfAbsent(key, trigger)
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

    // Decide whether to treat the AstDB value as set just now. That is the case if a change of the
    // key's lamp, or the recheck of a mismatch, either prompted this read or occurred while the
    // read was in flight.
    const isLive = trigger === 'lamp' || this.#checkTriggers.get(key) === 'lamp'
    const notBeforeMs = this.#lastReadAtMs.get(key)
    this.#lastReadAtMs.set(key, clock.wallMs())
    this.#applyReport(key, { value, first: value, isLive, notBeforeMs })
  }

  #applyReport(key: string, report: Report): void {
    const { cluster, ledger, log } = this.options
    const record = ledger.get(key)
    // To detect a change, the node needs the AstDB key's previous value. If the key has never been
    // read but its lamp has just changed, assume that the feature was off until now.
    const observed = report.isLive ? (record.observed ?? offValue) : record.observed
    const verdict = classifyReport(report, { ...record, observed })
    logReport(log, key, report.value, verdict)

    this.#recordObservedValue(key, report.value)
    if (verdict.kind === 'change') {
      cluster.publish(key, report.value, { time: timeOfChange(report, record) })
    }
    this.reconcile(key)
  }

  /**
   * Records the value that was read from AstDB. The key's previous values are remembered until
   * Asterisk has flushed the new value to disk, because a crash could bring them back.
   */
  #recordObservedValue(key: string, value: string): void {
    const { ledger } = this.options
    const { observed: previous = offValue, unsaved: previousUnsaved } = ledger.get(key)
    const unsaved =
      previous === value ? previousUnsaved : [...new Set(previousUnsaved).add(previous)]
    ledger.update(key, { observed: value, unacknowledged: [], unsaved })
    if (unsaved !== undefined) this.#forgetWhenFlushed(key, unsaved)
  }

  /**
   * The wait starts again if Asterisk was silent or this process stalled, because Asterisk may then
   * have crashed without the link having noticed it yet.
   */
  #forgetWhenFlushed(key: string, unsaved: readonly string[]): void {
    const { cluster, ledger, link, clock } = this.options
    const since = clock.now()
    clock.after(astDbFlushDelayMs, () => {
      if (!link.isInStep || cluster.isClosed || ledger.get(key).unsaved !== unsaved) return
      if (link.wasResponsiveSince(since)) ledger.update(key, { unsaved: undefined })
      else this.#forgetWhenFlushed(key, unsaved)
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

  // The methods below handle an AstDB key that disagrees with its lamp.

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

  /**
   * Returns whether the next AstDB request should also set the key's lamp, because the lamp has
   * disagreed with the key for too long. A lamp that uses the `latest` reducer is never corrected
   * this way, because the cluster decides its state.
   */
  #mustCorrectLamp({ key, lamp }: UserKey): boolean {
    const { settings, isLatest, mismatches } = this.options
    if (settings.mode !== 'bridge' || isLatest(lamp)) return false
    return mismatches.ageMs(key) >= correctLampAfterMs
  }

  #recordMismatch(key: string, problem: Problem | undefined): void {
    this.options.mismatches.record(key, problem, () => this.#enqueueCheckIfAbsent(key, 'lamp'))
  }

  #raiseMissingDialplanProblem(): void {
    this.options.problems.raise('no-dialplan', {
      message:
        'The dialplan for the "follow" setting does not answer, so do not disturb and forwarding are not replicated.',
    })
  }
}

const writeFailedProblem = (key: string): Problem => ({
  message: `Asterisk failed to write ${key}, so it differs from the other servers.`,
  remedy: 'See the Asterisk log.',
})

const unsafeValueProblem = (key: string): Problem => ({
  message: `${key} is not replicated, because its value has characters other than digits, letters, +, * and #.`,
  remedy: 'Set another value, or clear it.',
})

const lampMismatchProblem = ({ feature, key, lamp }: UserKey, position: 'on' | 'off'): Problem => ({
  message: `${key} is ${position} in AstDB, but its BLF lamp is not.`,
  remedy: `Run asterisk -rx "devstate change ${lamp} ${feature.lampStates[position]}".`,
})
