/** Tells the application and the log what has changed: keys, members and alarms. */
import type { StateEvent } from '../../model/cluster-state.ts'
import { copyOf } from '../../model/value.ts'
import { alarmsOf } from '../inspection/alarms.ts'
import type { Inspected } from '../inspection/inspected.ts'
import { channelsOf, reasonOf, speakerOf, statusOf } from '../inspection/members.ts'
import { isDescribed, labelOf, serverOf, type Member } from '../membership/member.ts'
import type { Alarm, MemberStatus, NodeEvents } from '../views.ts'

/** Where the events of a run go. */
export interface Listeners {
  emit<Name extends keyof NodeEvents>(name: Name, detail: NodeEvents[Name]): void
  has(name: keyof NodeEvents): boolean
}

export class Reporter {
  readonly #node: Inspected
  readonly #listeners: Listeners
  /** The last reported status of each server. */
  readonly #statuses = new Map<string, MemberStatus>()
  /** The alarms that have begun and are not over, by kind and subject. */
  readonly #alarms = new Map<string, Alarm>()

  constructor(node: Inspected, listeners: Listeners) {
    this.#node = node
    this.#listeners = listeners
  }

  get alarmCount(): number {
    return this.#alarms.size
  }

  reportState(event: StateEvent): void {
    const { channels, clock } = this.#node.settings
    const { channel, key } = event
    if (channels.get(channel)?.subscribe !== true) return

    if (event.type === 'change') {
      const { before, after, by } = event
      this.#listeners.emit('change', {
        channel,
        key,
        before: copyOf(before),
        after: copyOf(after),
        by,
      })
    } else if (this.#listeners.has('entry')) {
      const { entity, entry } = event
      const time = entry?.time ?? clock.wallMs()
      this.#listeners.emit('entry', { channel, key, entity, value: copyOf(entry?.value), time })
    }
  }

  /** Logs the new status of a run, with its reason in the table of `src/README.md`. */
  reportVerdict(member: Member): void {
    const { status, reason } = member.health.verdict
    this.#node.telemetry.debug(`status of ${labelOf(member)}: ${status} (${reason})`)
  }

  /**
   * Reports the server of a member if its status has changed. Its runs take over from each other.
   */
  reportMember(member: Member): void {
    const { memberlist, settings } = this.#node
    const server = serverOf(member)
    if (!isDescribed(member) || server === serverOf(memberlist.self)) return

    const { entity, name } = member.description
    const speaker = speakerOf(memberlist, entity, name)
    if (speaker === undefined) return

    const from = this.#statuses.get(server)
    const to = statusOf(speaker, memberlist)
    if (to === from) return
    this.#statuses.set(server, to)

    const reason = reasonOf(speaker)
    const change = to === 'left' ? `${name} has left the cluster` : `${name} is ${to}`
    const line = reason === undefined ? change : `${change}: ${reason}`
    settings.log[to === 'suspect' ? 'debug' : 'info'](line, { entity })
    this.#listeners.emit('member', {
      entity,
      name,
      from,
      to,
      ...(reason !== undefined && { reason }),
    })
  }

  /** Warns if the data directory brings lasting values from a cluster with another name. */
  reportMove(earlierCluster: string | undefined): void {
    const { cluster, dataDirectory, log } = this.#node.settings
    if (earlierCluster === undefined || earlierCluster === cluster) return

    const channels = channelsOf(this.#node)
    const values = channels.reduce((sum, { lastingValues = 0 }) => sum + lastingValues, 0)
    const deletions = channels.reduce((sum, channel) => sum + (channel.deletions ?? 0), 0)
    if (values + deletions === 0) return

    log.warn(
      `this node was in the cluster "${earlierCluster}", and brings its lasting values (${values}) and ` +
        `deletions (${deletions}) to "${cluster}", where the later write of each key wins. To begin ` +
        `empty, a node must start without its store in ${dataDirectory ?? 'the data directory'}`,
    )
  }

  /** Warns of lasting writes that a stop could not hand over. */
  reportStranded(count: number): void {
    const { settings, store } = this.#node
    if (count === 0) return

    const writes = count === 1 ? '1 write' : `${count} writes`
    const message = `this node stops with ${writes} that no other node has confirmed`
    if (store.keepsLastingValues) settings.log.warn(`${message}: its next start will send them`)
    else settings.log.warn(`${message}: they may be lost`, { lostWrites: count })
  }

  /** Call it once for each heartbeat. */
  tick(): void {
    this.#reportAlarms()

    const listed = new Set(this.#node.memberlist.all().map(serverOf))
    for (const server of this.#statuses.keys()) {
      if (!listed.has(server)) this.#statuses.delete(server)
    }
  }

  /** An alarm is resolved with the message with which it began, so that a reader can pair the two. */
  #reportAlarms(): void {
    const { log } = this.#node.settings
    const present = new Map(
      alarmsOf(this.#node).map((alarm) => [`${alarm.kind} ${alarm.subject}`, alarm]),
    )

    for (const [id, alarm] of present) {
      if (this.#alarms.has(id)) continue
      this.#alarms.set(id, alarm)
      log.warn(alarm.sentence)
      this.#listeners.emit('alarm', { ...alarm, phase: 'begun' })
    }

    for (const [id, alarm] of this.#alarms) {
      if (present.has(id)) continue
      this.#alarms.delete(id)
      log.info(`Resolved: ${alarm.sentence}`)
      this.#listeners.emit('alarm', { ...alarm, phase: 'over' })
    }
  }
}
