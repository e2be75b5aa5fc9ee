/**
 * Reconciles the AstDB keys of user features with the channel `shared_db`. Asterisk does not report
 * keys, so the node checks one when its lamp, a poll or the cluster suggests a difference. A check
 * is a compare-and-set that returns the value, and so never overwrites a change unseen.
 *
 * Lamp and key change in either order, and each can change alone. The key wins, since calls follow
 * it.
 */
import type { Clock, Log } from '../../cluster/environment.ts'
import { isCallTarget, type UserFeature } from '../../model/user-features.ts'
import type { Link } from '../link/link.ts'
import type { Problem, Problems } from '../problems.ts'
import { actionOf, seedTime } from '../reconciler/action.ts'
import type { ClusterChannel } from '../reconciler/cluster-channel.ts'
import type { Ledger } from '../reconciler/ledger.ts'
import { logReport, timeOfChange, verdictOf, type Report } from '../reconciler/report.ts'
import type { AsteriskSettings } from '../settings.ts'
import type { DialplanClient } from './dialplan-client.ts'
import { isSafeValue, off, parseUserKey, type UserKey } from './keys.ts'
import type { Mismatches } from './mismatches.ts'
import type { Poller } from './poller.ts'
import type { Attempt, RequestQueue } from './request-queue.ts'

/** A lamp that has differed from its key for this time is not half of a change, and is corrected. */
const correctLampAfterMs = 5000

/** Asterisk saves AstDB once a second. After this time, a crash cannot revert a key. */
const savedAfterMs = 5000

/**
 * Why a key is checked, which decides the time of a change that the check finds.
 *
 * - `lamp`: the lamp has announced a change, which happens now.
 * - `comparison`: a poll or the cluster differs. The change has happened since the previous read.
 */
type Trigger = 'lamp' | 'comparison'

export interface UserKeysOptions {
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
  readonly mismatches: Mismatches
  readonly problems: Problems
  readonly clock: Clock
  readonly log: Log
}

export class UserKeys {
  /** Whether the lamp of each key is on. A filter in pjsip.conf can hide a lamp. */
  readonly #lamps = new Map<string, boolean>()
  /** The trigger of each queued check. Default: `comparison`. */
  readonly #triggers = new Map<string, Trigger>()
  /** The wall time at which each key was last read. */
  readonly #readAtMs = new Map<string, number>()

  constructor(private readonly options: UserKeysOptions) {}

  // What triggers a check

  reconcile(key: string): void {
    const { cluster, ledger, link } = this.options
    if (!link.isInStep || this.#parse(key) === undefined) return

    const { observed, unacknowledged } = ledger.get(key)
    const clusterTime = cluster.timeOfWinner(key)
    const action = actionOf({
      desired: this.#desired(key),
      observed,
      unacknowledged,
      hasJoined: cluster.hasJoined,
      canSeed: observed !== off && clusterTime === undefined,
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
    if (isOn !== this.#lamps.get(userKey.key)) mismatches.clear(userKey.key)
    this.#lamps.set(userKey.key, isOn)

    if (isLive) this.#enqueueCheck(userKey, 'lamp')
    else if (isOn) this.#enqueueCheck(userKey, 'comparison')
  }

  /** Reads each call target that is in use, and some of the other keys. */
  poll(): void {
    const { ledger, poller } = this.options
    const keys = [...new Set([...ledger.keys(), ...this.#lamps.keys()])]
    const inTurn = poller.rotate(keys)
    const isInUse = (key: string): boolean => (ledger.get(key).observed ?? off) !== off

    const users = keys
      .filter((key) => inTurn.has(key) || (isCallTarget(key) && isInUse(key)))
      .flatMap((key) => this.#parse(key)?.user ?? [])
    poller.read([...new Set(users)], (key, value) => this.#onPolled(key, value))
  }

  /** A poll only triggers a check, since a write can overtake its reply. */
  #onPolled(key: string, value: string | undefined): void {
    const { ledger, link, clock } = this.options
    const { observed } = ledger.get(key)
    const isOff = (value ?? off) === off
    const isUnused = isOff && observed === undefined && !this.#lamps.has(key)
    if (isUnused || !link.isInStep) return

    if (observed === undefined || value !== observed) return this.#ensureCheck(key, 'comparison')
    this.#readAtMs.set(key, clock.wallMs())
    this.reconcile(key)
  }

  /** AstDB can have lost its last changes. An earlier value that returns is an echo. */
  onAsteriskRestart(): void {
    const { ledger } = this.options
    this.#lamps.clear()
    for (const key of ledger.keys()) {
      const { unacknowledged, unsaved = [] } = ledger.get(key)
      ledger.update(key, { unacknowledged: [...unsaved, ...unacknowledged], unsaved: undefined })
    }
  }

  /** Any key can have changed, at any time since the link was last in step. */
  onCaughtUp(): void {
    const { ledger, cluster } = this.options
    this.#triggers.clear()
    for (const key of [...ledger.keys(), ...cluster.keys()]) this.#ensureCheck(key, 'comparison')
  }

  /** A check that is already queued keeps its trigger. */
  #ensureCheck(key: string, trigger: Trigger): void {
    const userKey = this.#parse(key)
    if (userKey !== undefined && !this.options.queue.has(key)) this.#enqueueCheck(userKey, trigger)
  }

  #enqueueCheck(userKey: UserKey, trigger: Trigger): void {
    const { key } = userKey
    this.#triggers.set(key, trigger)
    this.options.queue.add({ key, isUrgent: false, send: (done) => this.#check(userKey, done) })
  }

  // The check

  #check(userKey: UserKey, done: () => void): Attempt {
    const { ledger, dialplan, link } = this.options
    const { feature, user, key } = userKey
    const trigger = this.#triggers.get(key) ?? 'comparison'
    this.#triggers.delete(key)

    // A key that was never read is read first.
    const { observed } = ledger.get(key)
    const oldValue = observed ?? off
    const newValue = observed === undefined ? off : (this.#desired(key) ?? observed)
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
        if (isWrite && value === oldValue) return this.#recordMismatch(key, notWritten(key))
        this.#onValue(userKey, value, trigger)
        done()
      },
    })
    const onTimeout = (): void => {
      if (link.isInStep) this.#raiseNoDialplan()
      this.#ensureCheck(key, trigger)
    }
    return { cancel, onTimeout }
  }

  #onValue(userKey: UserKey, value: string, trigger: Trigger): void {
    const { ledger, mismatches, problems, clock, log } = this.options
    const { key } = userKey
    problems.clear('no-dialplan')
    if (!isSafeValue(value)) {
      logReport(log, key, value, { kind: 'ignored', rule: 'invalid' })
      return this.#recordMismatch(key, notShared(key))
    }

    if (value !== ledger.get(key).observed) mismatches.clear(key)
    this.#compareLamp(userKey, value)

    // The lamp can have announced the change while the check was in flight.
    const isLive = trigger === 'lamp' || this.#triggers.get(key) === 'lamp'
    const notBeforeMs = this.#readAtMs.get(key)
    this.#readAtMs.set(key, clock.wallMs())
    this.#accept(key, { value, first: value, isLive, notBeforeMs })
  }

  #accept(key: string, report: Report): void {
    const { cluster, ledger, log } = this.options
    const record = ledger.get(key)
    // A feature that was never seen was off until its lamp announced a change.
    const observed = report.isLive ? (record.observed ?? off) : record.observed
    const verdict = verdictOf(report, { ...record, observed })
    logReport(log, key, report.value, verdict)

    this.#observe(key, report.value)
    if (verdict.kind === 'change') {
      cluster.publish(key, report.value, { time: timeOfChange(report, record) })
    }
    this.reconcile(key)
  }

  /** Records a value, and remembers the previous ones until Asterisk has saved it. */
  #observe(key: string, value: string): void {
    const { cluster, ledger, link, clock } = this.options
    const { observed: previous = off, unsaved: earlier } = ledger.get(key)
    const unsaved = previous === value ? earlier : [...new Set(earlier).add(previous)]
    ledger.update(key, { observed: value, unacknowledged: [], unsaved })
    if (unsaved === undefined) return

    clock.after(savedAfterMs, () => {
      const isSaved = link.isInStep && ledger.get(key).unsaved === unsaved
      if (isSaved && !cluster.isClosed) ledger.update(key, { unsaved: undefined })
    })
  }

  #desired(key: string): string | undefined {
    const { cluster, settings } = this.options
    if (settings.mode !== 'bridge') return undefined

    const value = cluster.hasTombstone(key) ? off : cluster.get(key)
    return value !== undefined && isSafeValue(value) ? value : undefined
  }

  #parse(key: string): UserKey | undefined {
    return parseUserKey(this.options.features, 'key', key)
  }

  // Mismatches

  #compareLamp(userKey: UserKey, value: string): void {
    const { key } = userKey
    const isOn = value !== off
    const isLit = this.#lamps.get(key)
    if (isOn === (isLit ?? false)) return this.options.mismatches.clear(key)

    const isLampHidden = isLit === undefined
    this.#recordMismatch(key, isLampHidden ? undefined : wrongLamp(userKey, isOn ? 'on' : 'off'))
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

const notWritten = (key: string): Problem => ({
  message: `Asterisk does not write ${key}, so it differs from the other servers.`,
  remedy: 'See the Asterisk log.',
})

const notShared = (key: string): Problem => ({
  message: `${key} is not replicated, because its value has characters other than digits, letters, +, * and #.`,
  remedy: 'Set another value, or clear it.',
})

const wrongLamp = ({ feature, key, lamp }: UserKey, position: 'on' | 'off'): Problem => ({
  message: `${key} is ${position} in AstDB, but its BLF lamp is not.`,
  remedy: `Run asterisk -rx "devstate change ${lamp} ${feature.lamp[position]}".`,
})
