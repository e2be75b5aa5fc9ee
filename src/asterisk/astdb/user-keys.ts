/**
 * Keeps the keys of Asterisk's database by which calls are routed equal on all servers: see the
 * table in `dialplan.ts`. The cluster has a night switch as its lamp, and the switch of a user
 * as a text under the name of its key. A report of a user's lamp makes the node read the key.
 *
 * Lamp and key change in either order, and each can change alone. So the node compares them until
 * they agree, and reads all keys in turn. The key decides, since calls follow it.
 */
import { every, type Cancel, type Clock, type Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import type { DeviceState } from '../../model/device-state.ts'
import { ClusterChannel } from '../reconciler/cluster-channel.ts'
import { newMessageId, sendToDialplan } from './dialplan-client.ts'
import { Differences } from './mismatches.ts'
import type { Journal } from '../storage/journal.ts'
import { retryMs, type Link } from '../link/link.ts'
import { Mirror } from '../reconciler/ledger.ts'
import type { Problems } from '../problems.ts'
import { judge, timeOf, type LinkState, type Report } from '../reconciler/report.ts'
import type { AsteriskSettings } from '../settings.ts'
import type { SipSocket } from '../sip/socket.ts'
import { Survey } from './poller.ts'
import {
  followedKinds,
  isSwitchValue,
  numberIn,
  switches,
  type SwitchKind,
  type UserKind,
} from './dialplan.ts'

/**
 * A new target of a forwarding leaves its lamp as it is, and newer Asterisks do not report that. So
 * targets are read this often.
 */
const rereadMs = 10_000
/** So many of the other keys are read each time. */
const sweepKeys = 20

/**
 * A lamp that has differed from its key for this time is no longer the first half of a change, and
 * is corrected.
 */
const correctMs = 5000

/**
 * Asterisk saves its database once a second. A crash takes it back to an earlier value, at most by
 * this time.
 */
const savedMs = 5000

export interface SwitchesOptions {
  readonly node: Node
  readonly socket: SipSocket
  /** That of the devices. */
  readonly link: Link
  readonly settings: AsteriskSettings
  readonly clock: Clock
  readonly log: Log
  /** Keeps what Asterisk's database has. */
  readonly switched: Journal
  /** Whether the newest entry of a device counts in the cluster. */
  readonly isLatest: (device: string) => boolean
  readonly problems: Problems
}

/** A key that must be compared with the database. */
interface Task {
  readonly kind: SwitchKind
  readonly number: string
  /** `in step` if the lamp has announced a change. Any other change is discovered late. */
  readonly link: LinkState
  /** A survey has found the difference, and no change in the cluster competes with it. */
  readonly isSurveyed?: boolean
}

/**
 * The message that is on its way. There is one at a time, because the dialplan can run them in
 * another order than they were sent.
 */
interface Question {
  readonly id: string
  readonly key: string
  readonly task: Task
  readonly writes: boolean
  readonly cancel: Cancel[]
}

export class Switches {
  readonly #options: SwitchesOptions
  readonly #cluster: ClusterChannel<'shared_db'>
  readonly #mirror: Mirror
  readonly #kinds: readonly UserKind[]
  /** Whether the own lamp of a user's key is on. */
  readonly #lamps = new Map<string, boolean>()
  /** The wall time at which each key was last read. */
  readonly #readAtMs = new Map<string, number>()
  readonly #differences: Differences
  readonly #survey: Survey
  readonly #tasks = new Map<string, Task>()
  /** The modes of the night switches that all servers share. */
  readonly #modes = new Map<string, string>()
  readonly #listening = new AbortController()
  readonly #warned = new Set<string>()
  #question: Question | undefined
  #isSettled = false
  /** Where the next sweep begins. */
  #swept = 0

  constructor(options: SwitchesOptions) {
    const { node, log, settings, switched } = options
    this.#options = options
    this.#cluster = new ClusterChannel(node, 'shared_db', log)
    this.#mirror = new Mirror(switched)
    this.#differences = new Differences(options.clock, (sentence) =>
      options.problems.set('difference', sentence),
    )
    this.#survey = new Survey({ ...options, onKey: (key, value) => this.#surveyed(key, value) })
    // Every member of the cluster can write a target, and without a key everyone on the network can
    // be a member.
    this.#kinds = followedKinds(settings).filter((kind) => kind !== 'forwarding' || node.keyed)
  }

  /** Why forwardings are not shared, although the settings ask for it. */
  get obstacle(): string | undefined {
    const { node, settings } = this.#options
    if (settings.follow?.includes('forwarding') !== true || this.#kinds.includes('forwarding')) {
      return undefined
    }
    const need = node.keyed
      ? 'credentials for Asterisk: run'
      : 'a cluster key: make one with "lampfield invite", and then run'
    return `Forwardings are not shared. They send calls to any number, so they need ${need} "lampfield asterisk setup".`
  }

  async load(): Promise<void> {
    await this.#mirror.load()
  }

  /** The node runs. */
  start(): void {
    const { node, clock } = this.#options
    const { signal } = this.#listening
    for (const name of ['change', 'entry'] as const) {
      node.addEventListener(
        name,
        ({ detail }) => detail.channel === 'shared_db' && this.#clusterChanged(detail.key),
        { signal },
      )
    }
    signal.addEventListener(
      'abort',
      every(clock, rereadMs, () => this.#reread()),
    )
  }

  /**
   * The node has had time to find the others, so a key that it does not know is new to the cluster.
   */
  settle(): void {
    this.#isSettled = true
    for (const key of this.#mirror.keys()) this.#clusterChanged(key)
  }

  stop(): void {
    this.#listening.abort()
    this.#survey.stop()
    this.#differences.endAll()
    this.#endQuestion()
  }

  /**
   * Makes Asterisk route calls by the state of a shared device, if this is the lamp of a night
   * switch.
   */
  steer(device: string, state: DeviceState): void {
    const { key, lamp, on, off } = switches.night
    const number = numberIn(device, lamp)
    const position = [on, off].find((each) => each.lamp === state)
    if (number === undefined) return
    if (position === undefined) {
      this.#modes.delete(number)
      return this.#differences.end(key + number)
    }
    this.#modes.set(number, position.value)
    this.#add(key + number, { kind: 'night', number, link: 'in step' })
  }

  /** Asterisk reported a device, which can be the lamp of a user's switch. */
  reported(device: string, { value, link }: Report): void {
    for (const kind of this.#kinds) {
      const number = numberIn(device, switches[kind].lamp)
      if (number === undefined) continue
      const key = switches[kind].key + number
      const isOn = value === 'BUSY' || value === 'INUSE'
      if (isOn !== this.#lamps.get(key)) this.#differences.end(key)
      this.#lamps.set(key, isOn)
      if (link === 'in step' || isOn) this.#add(key, { kind, number, link })
    }
  }

  /** Asterisk has started anew. Its database can have lost the last changes. */
  restarted(): void {
    this.#lamps.clear()
    this.#endQuestion()
    for (const key of this.#mirror.keys()) {
      const { told, unsaved = [] } = this.#mirror.get(key)
      this.#mirror.update(key, { told: [...unsaved, ...told], unsaved: undefined })
    }
  }

  /** The link is in step again. Any key can have changed meanwhile. */
  caughtUp(): void {
    if (this.#question !== undefined) this.#tasks.set(this.#question.key, this.#question.task)
    this.#endQuestion()
    this.#differences.endAll()
    for (const [key, task] of this.#tasks) {
      this.#tasks.set(key, { ...task, link: 'catching up', isSurveyed: false })
    }
    for (const key of [...this.#mirror.keys(), ...this.#cluster.keys()]) this.#compare(key)
    this.#askNext()
  }

  #reread(): void {
    if (this.#options.link.state !== 'in step') return
    for (const number of this.#modes.keys()) {
      this.#add(switches.night.key + number, { kind: 'night', number, link: 'in step' })
    }
    const keys = [...new Set([...this.#mirror.keys(), ...this.#lamps.keys()])]
    const from = this.#swept < keys.length ? this.#swept : 0
    this.#swept = from + sweepKeys
    const due = keys.filter((key, index) => {
      const hasTarget =
        key.startsWith(switches.forwarding.key) && Boolean(this.#mirror.get(key).held)
      return hasTarget || (index >= from && index < this.#swept)
    })
    this.#survey.read([...new Set(due.flatMap((key) => this.#switchOf(key)?.number ?? []))])
  }

  /** A survey only shows which keys need a comparison, since a write can overtake its answer. */
  #surveyed(key: string, value: string | undefined): void {
    const { held } = this.#mirror.get(key)
    const isUnused = held === undefined && !value && !this.#lamps.has(key)
    if (isUnused || this.#options.link.state !== 'in step') return

    if (held === undefined || value !== held) return this.#compare(key, { isSurveyed: true })
    this.#readAtMs.set(key, this.#options.clock.wallMs())
    this.#clusterChanged(key)
  }

  /**
   * The value that Asterisk must have. Undefined if the cluster has none, or one that is no value
   * of a switch.
   */
  #wanted(key: string): string | undefined {
    const value = this.#cluster.get(key) ?? (this.#cluster.isUnset(key) ? '' : undefined)
    return value !== undefined && isSwitchValue(value) && this.#options.settings.mode === 'bridge'
      ? value
      : undefined
  }

  #clusterChanged(key: string): void {
    const { held, told } = this.#mirror.get(key)
    const wanted = this.#wanted(key)
    if (this.#options.link.state !== 'in step' || this.#switchOf(key) === undefined) return
    if (wanted === undefined) {
      // No server has set it yet. Any change must count more than this value, whose age is not
      // known.
      if (this.#isSettled && held && this.#cluster.timeOf(key) === undefined) {
        this.#cluster.publish(key, held, { time: 0 })
      }
    } else if (wanted !== held || told.length > 0) this.#compare(key)
    else this.#mirror.update(key, { time: this.#cluster.timeOf(key) })
  }

  #switchOf(key: string): Omit<Task, 'link'> | undefined {
    const kind = this.#kinds.find((each) => numberIn(key, switches[each].key) !== undefined)
    return kind && { kind, number: key.slice(switches[kind].key.length) }
  }

  #compare(key: string, { isSurveyed = false } = {}): void {
    const found = this.#switchOf(key)
    if (found !== undefined && !this.#tasks.has(key)) {
      this.#add(key, { ...found, link: 'catching up', isSurveyed })
    }
  }

  #add(key: string, task: Task): void {
    this.#tasks.set(key, task)
    this.#askNext()
  }

  // Messages

  #askNext(): void {
    const { link, clock } = this.#options
    if (
      this.#question !== undefined ||
      link.state !== 'in step' ||
      this.#listening.signal.aborted
    ) {
      return
    }
    // A night switch does not wait for all users, whose dialplan can be missing.
    const tasks = [...this.#tasks]
    const next = tasks.find(([, { kind }]) => kind === 'night') ?? tasks[0]
    if (next === undefined) return
    const [key, task] = next
    this.#tasks.delete(key)
    if (task.kind === 'night' && !this.#modes.has(task.number)) return this.#askNext()
    const { held } = this.#mirror.get(key)
    // A key that was never read is read first.
    const value = held === undefined ? '' : (this.#wanted(key) ?? held)
    const question: Question = {
      id: newMessageId(),
      key,
      task,
      writes: value !== (held ?? ''),
      cancel: [],
    }
    this.#question = question
    question.cancel.push(clock.after(retryMs, () => this.#retry(question)))
    if (question.writes) this.#mirror.tell(key, value)
    if (task.kind === 'night') {
      return this.#send(question, task.number, this.#modes.get(task.number)!)
    }
    // The cluster itself steers a lamp whose newest entry counts.
    const mayCorrect =
      this.#options.settings.mode === 'bridge' &&
      !this.#options.isLatest(switches[task.kind].lamp + task.number)
    const light = mayCorrect && this.#differences.ageMs(key) >= correctMs ? ['light'] : []
    this.#send(
      question,
      task.kind,
      [question.id, task.number, held ?? '', value, ...light].join('/'),
    )
  }

  #send(question: Question, extension: string, body: string): void {
    const cancel = sendToDialplan(this.#options, { extension, body }, (isAccepted) => {
      if (question.task.kind !== 'night') return isAccepted ? undefined : this.#complain()
      if (isAccepted) this.#differences.end(question.key)
      else this.#nightRefused(question)
      this.#endQuestion()
      this.#askNext()
    })
    question.cancel.push(cancel)
  }

  /**
   * A plain Asterisk has no dialplan for it, and needs none. Only the setup for FreePBX makes the
   * lamps of night switches local.
   */
  #nightRefused(question: Question): void {
    const remedy = 'run "lampfield asterisk setup"'
    if (
      this.#options.settings.devicesLocal?.test(switches.night.lamp + question.task.number) === true
    ) {
      this.#differs(
        question,
        `Calls on this server do not follow the day/night switch of all servers, ${question.key}: ${remedy}.`,
      )
    } else {
      this.#warnOnce(
        `calls on this server do not follow the day/night switch of all servers. If it has FreePBX, ${remedy}`,
      )
    }
  }

  /** The dialplan sent a message. */
  answered(body: string): void {
    this.#survey.answered(body)
    const question = this.#question
    if (question === undefined || !body.startsWith(`${question.id}/`)) return
    const { key, task } = question
    const value = body.slice(question.id.length + 1).trim()
    // The question is asked again after a pause.
    if (question.writes && value === this.#mirror.get(key).held) {
      return this.#differs(
        question,
        `Asterisk does not write ${key}, so it differs from the other servers: see its log.`,
      )
    }
    this.#endQuestion()
    this.#options.problems.set('dialplan', undefined)
    if (isSwitchValue(value)) {
      if (value !== this.#mirror.get(key).held) this.#differences.end(key)
      this.#compareLamp(question, value !== '')
      const notBeforeMs = task.isSurveyed === true ? this.#readAtMs.get(key) : undefined
      this.#readAtMs.set(key, this.#options.clock.wallMs())
      // The lamp can have announced the change while the message was on its way.
      const link = this.#tasks.get(key)?.link === 'in step' ? 'in step' : task.link
      this.#take(key, { value, first: value, link, notBeforeMs })
    } else {
      this.#differs(
        question,
        `${key} stays on this server, because its value has other characters than digits, letters, +, * and #.`,
      )
    }
    this.#askNext()
  }

  #compareLamp(question: Question, isOn: boolean): void {
    const { key, task } = question
    const isLit = this.#lamps.get(key)
    if ((isLit ?? false) === isOn) return this.#differences.end(key)
    const { lamp, on, off } = switches[task.kind]
    const command = `devstate change ${lamp}${task.number} ${(isOn ? on : off).lamp}`
    const sentence = `${key} is ${isOn ? 'on' : 'off'} in the database of Asterisk, and its lamp is not: run asterisk -rx "${command}".`
    // A filter in pjsip.conf can hide the lamp.
    this.#differs(question, isLit === undefined ? undefined : sentence)
  }

  #differs({ key, task }: Question, sentence: string | undefined): void {
    this.#differences.note(key, sentence, () =>
      this.#add(key, this.#tasks.get(key) ?? { ...task, link: 'in step' }),
    )
  }

  #take(key: string, report: Report): void {
    const { clock, link } = this.#options
    const known = this.#mirror.get(key)
    const { value } = report
    // A switch that was never used is off.
    const before = known.held ?? ''
    const unsaved =
      before === value ? known.unsaved : [...new Set([...(known.unsaved ?? []), before])]
    this.#mirror.update(key, { held: value, told: [], unsaved })
    if (unsaved !== undefined) {
      clock.after(savedMs, () => {
        const isSaved =
          link.state === 'in step' &&
          this.#mirror.get(key).unsaved === unsaved &&
          !this.#listening.signal.aborted
        if (isSaved) this.#mirror.update(key, { unsaved: undefined })
      })
    }
    if (
      judge(report, report.link === 'in step' ? { ...known, held: before } : known) === 'change'
    ) {
      this.#cluster.publish(key, value, { time: timeOf(report, known) })
    }
    this.#clusterChanged(key)
  }

  #retry({ key, task }: Question): void {
    this.#endQuestion()
    if (task.kind !== 'night' && this.#options.link.state === 'in step') this.#complain()
    this.#add(key, this.#tasks.get(key) ?? task)
  }

  #endQuestion(): void {
    for (const cancel of this.#question?.cancel ?? []) cancel()
    this.#question = undefined
  }

  #complain(): void {
    this.#options.problems.set(
      'dialplan',
      'The dialplan for the setting follow does not answer, so do not disturb and forwarding stay on this server: run "lampfield asterisk setup".',
    )
  }

  #warnOnce(sentence: string): void {
    if (!this.#warned.has(sentence)) this.#options.log.warn(`asterisk: ${sentence}`)
    this.#warned.add(sentence)
  }
}
