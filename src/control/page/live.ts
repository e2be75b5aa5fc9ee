/** Keeps the page's copy of the cluster state current. */
import type { BuiltInName } from '../../model/built-in-channels.ts'
import type { BuiltInValues } from '../../model/channel.ts'
import type { DeviceState } from '../../model/device-state.ts'
import type {
  ChangeEvent,
  DatabaseValue,
  EndEvent,
  EntryView,
  Hint,
  Member,
  NodeInfo,
  ResetEvent,
  SnapshotEvent,
  StreamedEvent,
} from '../schemas.ts'
import { ask, Refusal, root, send } from './api.ts'
import { isDeparture, withEvent } from './recent-events.ts'

/** The cluster state of a key, and the server with the newest report. */
export interface Known<Value = unknown> {
  readonly value: Value
  readonly by: string | null
  /**
   * Only for a lamp of a dead server: when its state was last known, in milliseconds since 1970.
   */
  readonly lastAt?: number
}

/**
 * Round trips and the like come with no event. The question also finds out that a silent connection
 * is dead.
 */
const askEveryMs = 2000
const hintsEveryMs = 30_000
/**
 * A new expiry of an unchanged value comes with no event either. The node reads all values to
 * answer, so with 100,000 it is asked every 30 s.
 */
const expiriesEveryMsPerValue = 0.3
/** In a storm the page gets ten parts a second. People see no more, and the node has other work. */
const gatherMs = 100
/** The feed begins with so many past events, the most that a node sends. */
const pastEvents = 1000

export const isHere = ({ status }: Member): boolean => status !== 'dead' && status !== 'left'

/** What the page knows of the cluster. It keeps itself up to date, and calls `onChange`. */
export class Live {
  node: NodeInfo | undefined
  members: readonly Member[] = []
  hints: readonly Hint[] = []
  /** When shared values expire, by key. */
  expiries: Map<string, number | undefined> = new Map()
  /** Newest first. */
  feed: readonly StreamedEvent[] = []
  /** `refused`: the node wants another token. */
  connection: 'connecting' | 'live' | 'lost' | 'refused' = 'connecting'
  /** When the node last answered. */
  heardAt = Date.now()
  /** False with the read-only token. */
  canWrite = false
  /** The cluster state of each channel. */
  readonly #states = new Map<string, Map<string, Known>>()
  readonly #incoming = new Map<string, Map<string, Known>>()
  /** The devices of each dead server by its peer ID, as they were when it died. */
  readonly #lastKnown = new Map<string, ReadonlyMap<string, Known>>()
  /**
   * Lamps that have lost their state. They stay in place until the next poll has shown whether their
   * server died, since the events of its lamps can arrive before that of its status.
   */
  readonly #withdrawn = new Map<string, Known>()
  /** Sorted keys of each channel, until one appears or disappears. */
  readonly #sortedKeys = new Map<string, readonly string[]>()
  #names: ReadonlyMap<string, string> = new Map()
  #source: EventSource | undefined
  #lastEventId = ''
  /** The events that come now happened before the snapshot that will follow. */
  #isPast = false
  #needsSnapshot = false
  #isAsking = false
  #failures = 0
  #hintsAt = -Infinity
  #expiriesAt = -Infinity

  constructor(readonly onChange: () => void) {
    setInterval(() => document.hidden || void this.#look(), askEveryMs)
    // A browser opens few connections to one server, so a hidden tab must not keep one.
    document.addEventListener('visibilitychange', () =>
      document.hidden ? this.#disconnect() : void this.#look(),
    )
    // Everyone who sees the page is logged in.
    if (!document.hidden) this.#connect()
    void this.#look()
  }

  stateOf<Name extends BuiltInName>(
    channel: Name,
  ): ReadonlyMap<string, Known<BuiltInValues[Name]>> {
    return (this.#states.get(channel) ?? new Map()) as Map<string, Known<BuiltInValues[Name]>>
  }

  /** The keys of a channel in order, with their states. */
  sorted<Name extends BuiltInName>(
    channel: Name,
  ): (Known<BuiltInValues[Name]> & { readonly key: string })[] {
    const state = this.stateOf(channel)
    return this.#sortKeys(channel, [state]).map((key) => ({ key, ...state.get(key)! }))
  }

  get devices(): ReadonlyMap<string, Known<DeviceState>> {
    return this.stateOf('device_state')
  }

  /** What the lamp of a device shows. */
  lamp(device: string): Known | undefined {
    return (
      this.devices.get(device) ?? this.#pastLamps.find((lamps) => lamps.has(device))?.get(device)
    )
  }

  /** Names of all lamps in order, with those of dead servers. */
  get sortedDevices(): readonly string[] {
    return this.#sortKeys('device_state', [this.devices, ...this.#pastLamps])
  }

  nameOf(entity: string | null): string {
    return this.#names.get(entity ?? '') ?? entity ?? 'Unknown'
  }

  /** Asks the node now. */
  async refresh(): Promise<void> {
    const withdrawnBefore = [...this.#withdrawn]
    const [response, members] = await Promise.all([send('/node'), ask<Member[]>('/members')])
    this.node = (await response.json()) as NodeInfo
    this.canWrite = response.headers.get('lampfield-access') !== 'read'
    this.members = members
    this.#names = new Map(this.members.map(({ entity, name }) => [entity, name]))
    this.heardAt = Date.now()

    if (performance.now() - this.#hintsAt > hintsEveryMs) {
      this.hints = await ask<Hint[]>('/hints')
      this.#hintsAt = performance.now()
    }

    await this.#rememberDead()
    for (const [device, known] of withdrawnBefore) {
      if (this.#withdrawn.get(device) === known) this.#withdrawn.delete(device)
      this.#sortedKeys.delete('device_state')
    }

    void this.#askExpiries()
    this.onChange()
  }

  get #pastLamps(): readonly ReadonlyMap<string, Known>[] {
    return [...this.#lastKnown.values(), this.#withdrawn]
  }

  #sortKeys(channel: string, states: readonly ReadonlyMap<string, Known>[]): readonly string[] {
    const known = this.#sortedKeys.get(channel)
    if (known !== undefined) return known

    const unsorted = [...new Set(states.flatMap((state) => [...state.keys()]))]
    const keys = channel === 'device_state' ? inNumericOrder(unsorted) : unsorted.sort()
    this.#sortedKeys.set(channel, keys)
    return keys
  }

  async #look(): Promise<void> {
    if (this.#isAsking || this.connection === 'refused') return
    this.#isAsking = true
    try {
      await this.refresh()
      this.#failures = 0
      if (!document.hidden && (this.#source === undefined || this.#needsSnapshot)) this.#connect()
    } catch (error) {
      this.#failures += 1
      if (error instanceof Refusal || this.#failures > 1 || this.#source === undefined) {
        this.#disconnect()
        this.#become(error instanceof Refusal ? 'refused' : 'lost')
      }
    }
    this.#isAsking = false
  }

  /** Continues after the last event that arrived, or begins with the cluster state. */
  #connect(): void {
    this.#disconnect()
    this.#incoming.clear()
    this.#isPast = this.#lastEventId === '' || this.#needsSnapshot
    this.#needsSnapshot = false
    const from = this.#isPast
      ? `snapshot=true&past=${this.feed.length === 0 ? pastEvents : 0}`
      : `lastEventId=${this.#lastEventId}`
    const source = new EventSource(
      `${root}/events?gatherMs=${gatherMs}&reader=${browserId()}&${from}`,
    )
    this.#source = source
    let hasOpened = false
    source.addEventListener('open', () => {
      hasOpened = true
      this.#become('live')
    })
    // The browser would connect again by itself, but then it could ask for a password. After an
    // open stream the next question finds out more: the node also ends a stream when other tabs
    // have newer ones.
    source.addEventListener('error', () => {
      this.#disconnect()
      if (!hasOpened) this.#become('lost')
    })
    for (const type of ['change', 'member', 'alarm', 'snapshot', 'reset', 'end']) {
      source.addEventListener(type, ({ data, lastEventId }: MessageEvent<string>) => {
        this.#lastEventId = lastEventId
        this.#take(JSON.parse(data) as StreamedEvent)
      })
    }
  }

  #disconnect(): void {
    this.#source?.close()
    this.#source = undefined
  }

  #become(connection: Live['connection']): void {
    this.connection = connection
    this.onChange()
  }

  #take(event: StreamedEvent | SnapshotEvent | ResetEvent | EndEvent): void {
    if (event.type === 'snapshot') this.#takeSnapshot(event)
    else if (event.type === 'end') {
      this.#disconnect()
      this.connection = 'lost'
    } else if (event.type !== 'reset') {
      if (!this.#isPast) this.#apply(event)
      this.feed = withEvent(this.feed, event)
    }
    this.heardAt = Date.now()
    this.onChange()
  }

  #apply(event: StreamedEvent): void {
    if (event.type === 'change') return this.#change(event)

    // Lamps that others report too are still under its name. A new snapshot names the others.
    if (isDeparture(event)) this.#needsSnapshot = true
    void this.#look()
  }

  /** A snapshot replaces everything when it is complete. No other event comes between its parts. */
  #takeSnapshot({ channel, values, more }: SnapshotEvent): void {
    this.#isPast = false
    const incoming = this.#incoming.get(channel) ?? new Map<string, Known>()
    for (const { key, value, by } of values) incoming.set(key, { value, by })
    this.#incoming.set(channel, incoming)
    if (more) return
    this.#incoming.delete(channel)
    this.#states.set(channel, incoming)
    this.#sortedKeys.delete(channel)
  }

  #change({ channel, key, after, by }: ChangeEvent): void {
    const state = this.#states.get(channel)
    if (state === undefined) return

    const before = state.get(key)
    if (after === null) state.delete(key)
    else state.set(key, { value: after, by })

    if (after === null || before === undefined) this.#sortedKeys.delete(channel)
    if (channel === 'shared_db') this.expiries.delete(key)
    if (channel === 'device_state' && after === null && before !== undefined) {
      this.#withdrawn.set(key, { ...before, lastAt: Date.now() })
    }
  }

  async #askExpiries(): Promise<void> {
    const { size } = this.stateOf('shared_db')
    if (size === 0 || performance.now() - this.#expiriesAt < size * expiriesEveryMsPerValue) return
    this.#expiriesAt = performance.now()
    const values = await ask<DatabaseValue[]>('/db?expiring=true').catch((error: unknown) =>
      logFailure('the expiry times were not loaded', error),
    )
    if (values === undefined) return
    this.expiries = new Map(values.map(({ key, expiresAt }) => [key, expiresAt]))
    this.onChange()
  }

  /**
   * Fetches the last states of servers that died, once each, and drops those of servers that are
   * back or forgotten.
   */
  async #rememberDead(): Promise<void> {
    const dead = this.members.filter(({ status }) => status === 'dead')
    for (const peer of this.#lastKnown.keys()) {
      if (dead.some((member) => member.peer === peer)) continue
      this.#lastKnown.delete(peer)
      this.#sortedKeys.delete('device_state')
    }
    for (const { peer, entity, heardAgoMs } of dead) {
      if (this.#lastKnown.has(peer)) continue
      const lastAt = Date.now() - heardAgoMs
      const entries = await ask<EntryView[]>(
        `/entries?server=${entity}&channel=device_state`,
      ).catch((error: unknown) => {
        logFailure('the last known states were not loaded', error)
        return []
      })
      this.#lastKnown.set(
        peer,
        new Map(entries.map(({ key, value }) => [key, { value, by: entity, lastAt }])),
      )
      this.#sortedKeys.delete('device_state')
      this.onChange()
    }
  }
}

/** Puts 999 before 1000. `Intl.Collator` would be too slow for 20,000 lamps. */
function inNumericOrder(names: readonly string[]): string[] {
  const padded = (name: string): string =>
    name.replaceAll(/\d+/g, (digits) => digits.padStart(16, '0'))
  return names
    .map((name) => ({ name, order: `${padded(name)} ${name}` }))
    .sort((a, b) => (a.order < b.order ? -1 : 1))
    .map(({ name }) => name)
}

/** The same in all tabs. Without the storage of the browser each tab has its own. */
function browserId(): string {
  const made = crypto.getRandomValues(new Uint32Array(2)).join('-')
  try {
    const known = localStorage.getItem('browser') ?? made
    localStorage.setItem('browser', known)
    return known
  } catch (error) {
    logFailure('the browser refuses its storage', error)
    return made
  }
}

/** Logs a failure that the page can do without showing. */
function logFailure(message: string, error: unknown): void {
  // oxlint-disable-next-line no-console -- A browser has no other log.
  console.debug(message, error)
}
