/** Keeps the page's copy of the cluster state current. */
import type {
  DatabaseValue,
  EndEvent,
  Explanation,
  Hint,
  Member,
  NodeInfo,
  ResetEvent,
  SnapshotEvent,
  StreamedEvent,
} from '../schemas.ts'

/** The cluster state of a key, and the server with the newest report. */
export interface Known {
  readonly value: unknown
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
const answerMaxMs = 4000
/** In a storm the page gets ten parts a second. People see no more, and the node has other work. */
const gatherMs = 100
/** Older lines are in `lampfield watch` and in the log. */
const feedMax = 200

/**
 * The address of the node, also behind a proxy that serves it under a path. A name and a password
 * in it are left out, because `fetch` refuses them.
 */
const root = `${location.origin}${location.pathname.replace(/[^/]*$/, '')}api/v1`

/** The token was changed: only a new login helps. */
class Refusal extends Error {}

/** Asks the node. Rejects with the sentence that says why not. */
export async function ask<Answer>(
  path: string,
  method = 'GET',
  waitMs = answerMaxMs,
): Promise<Answer> {
  // The header keeps the browser from asking for a password in the middle of other work.
  const headers = { 'x-requested-with': 'lampfield' }
  const response = await fetch(root + path, {
    method,
    headers,
    signal: AbortSignal.timeout(waitMs),
  })
  if (response.ok) return (response.status === 204 ? undefined : await response.json()) as Answer
  const { detail = `the node answered ${response.status}` } = (await response
    .json()
    .catch(() => ({}))) as { readonly detail?: string }
  throw response.status === 401 ? new Refusal(detail) : new Error(detail)
}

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
  readonly states: Record<string, Map<string, Known>> = {
    device_state: new Map(),
    mwi: new Map(),
    shared_db: new Map(),
  }
  readonly #incoming = new Map<string, Map<string, Known>>()
  /** The devices of each dead server by its peer ID, as they were when it died. */
  readonly #lastKnown = new Map<string, ReadonlyMap<string, Known>>()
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

  get devices(): ReadonlyMap<string, Known> {
    return this.states['device_state']!
  }

  /** What the lamp of a device shows. */
  lamp(device: string): Known | undefined {
    const known = this.devices.get(device)
    if (known !== undefined || this.#lastKnown.size === 0) return known
    for (const states of this.#lastKnown.values()) if (states.has(device)) return states.get(device)
    return undefined
  }

  /** Names of all lamps in order, with those of dead servers. */
  get sortedDevices(): readonly string[] {
    return this.#sorted('device_state', () =>
      [...this.#lastKnown.values()].flatMap((states) => [...states.keys()]),
    )
  }

  get sortedMailboxes(): readonly string[] {
    return this.#sorted('mwi', () => [])
  }

  get sortedValues(): readonly string[] {
    return this.#sorted('shared_db', () => [])
  }

  nameOf(entity: string | null): string {
    return this.#names.get(entity ?? '') ?? entity ?? 'Unknown'
  }

  /** Asks the node now. */
  async refresh(): Promise<void> {
    const answers = await Promise.all([ask<NodeInfo>('/node'), ask<Member[]>('/members')])
    ;[this.node, this.members] = answers
    this.#names = new Map(this.members.map(({ entity, name }) => [entity, name]))
    this.heardAt = Date.now()
    if (performance.now() - this.#hintsAt > hintsEveryMs) {
      this.hints = await ask<Hint[]>('/hints')
      this.#hintsAt = performance.now()
    }
    void this.#rememberDead()
    void this.#askExpiries()
    this.onChange()
  }

  #sorted(channel: string, more: () => readonly string[]): readonly string[] {
    const keys =
      this.#sortedKeys.get(channel) ??
      [...new Set([...this.states[channel]!.keys(), ...more()])].sort()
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
      ? `snapshot=true&past=${this.feed.length === 0 ? feedMax : 0}`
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
      if (event.type === 'change' && !this.#isPast)
        this.#change(event.channel, event.key, event.after, event.by)
      // Lamps that others report too are still under its name. A new snapshot names the others.
      if (event.type === 'member' && (event.to === 'dead' || event.to === 'left') && !this.#isPast)
        this.#needsSnapshot = true
      this.feed = [event, ...this.feed.slice(0, feedMax - 1)]
    }
    this.heardAt = Date.now()
    this.onChange()
  }

  /** A snapshot replaces everything when it is complete. No other event comes between its parts. */
  #takeSnapshot({ channel, values, more }: SnapshotEvent): void {
    this.#isPast = false
    const incoming = this.#incoming.get(channel) ?? new Map<string, Known>()
    for (const { key, value, by } of values) incoming.set(key, { value, by })
    this.#incoming.set(channel, incoming)
    if (more) return
    this.#incoming.delete(channel)
    this.states[channel] = incoming
    this.#sortedKeys.delete(channel)
  }

  #change(channel: string, key: string, value: unknown, by: string): void {
    const states = this.states[channel]
    if (states === undefined) return
    if (channel === 'shared_db') this.expiries.delete(key)
    if (value === null || !states.has(key)) this.#sortedKeys.delete(channel)
    if (value === null) states.delete(key)
    else states.set(key, { value, by })
  }

  async #askExpiries(): Promise<void> {
    const { size } = this.states['shared_db']!
    if (size === 0 || performance.now() - this.#expiriesAt < size * expiriesEveryMsPerValue) return
    this.#expiriesAt = performance.now()
    const values = await ask<DatabaseValue[]>('/db?expiring=true').catch(() => undefined)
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
      this.#lastKnown.set(peer, new Map())
      const entries = await ask<Explanation['entries']>(
        `/entries?server=${entity}&channel=device_state`,
      ).catch(() => [])
      this.#lastKnown.set(
        peer,
        new Map(entries.map(({ key, value }) => [key, { value, by: entity, lastAt }])),
      )
      this.#sortedKeys.delete('device_state')
      this.onChange()
    }
  }
}

/** The same in all tabs. Without the storage of the browser each tab has its own. */
function browserId(): string {
  const made = crypto.getRandomValues(new Uint32Array(2)).join('-')
  try {
    const known = localStorage.getItem('browser') ?? made
    localStorage.setItem('browser', known)
    return known
  } catch {
    return made
  }
}
