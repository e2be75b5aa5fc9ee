/**
 * Exchanges mailboxes between Asterisk and the cluster. Asterisk has one place for each mailbox,
 * which it shares with all servers, and the newest change of all servers belongs there.
 */
import type { Clock, Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import type { MailboxCounts } from '../../model/mailbox.ts'
import { ClusterChannel } from '../reconciler/cluster-channel.ts'
import type { Journal } from '../storage/journal.ts'
import type { Exchange, Link } from '../link/link.ts'
import { Mirror } from '../reconciler/ledger.ts'
import { judge, timeOf, type Known, type Report } from '../reconciler/report.ts'
import type { AsteriskSettings } from '../settings.ts'
import { otherEntity } from '../link/state-message.ts'

/** `voicemail reload` reports all mailboxes within this time. */
const reloadMs = 250

/**
 * A report that arrives within this time after Asterisk has accepted a mailbox can be the older of
 * the two.
 */
const crossingMs = 5000

const empty = '0/0'

export interface MailboxesOptions {
  readonly node: Node
  readonly settings: AsteriskSettings
  readonly clock: Clock
  readonly log: Log
  readonly link: Link
  /** Keeps what Asterisk last counted in its own storage. */
  readonly counted: Journal
}

export class Mailboxes implements Exchange {
  readonly #options: MailboxesOptions
  readonly #cluster: ClusterChannel<'mwi'>
  readonly #mirror: Mirror
  /**
   * What Asterisk shows, as far as this is certain, and when it accepted this from the node.
   * Infinity while that is on its way.
   */
  readonly #shown = new Map<string, { readonly value: string; toldMs?: number }>()
  /** Reports of a moment ago with the counts that their mailboxes had. */
  #unchanged = new Map<string, Report>()
  readonly #listening = new AbortController()
  #isSettled = false

  constructor(options: MailboxesOptions) {
    this.#options = options
    this.#cluster = new ClusterChannel(options.node, 'mwi', options.log)
    this.#mirror = new Mirror(options.counted)
  }

  async load(): Promise<void> {
    await this.#mirror.load()
  }

  /** The node runs. */
  start(): void {
    const { node } = this.#options
    const { signal } = this.#listening
    node.addEventListener(
      'change',
      ({ detail }) =>
        detail.channel === 'mwi' && this.#tell(detail.key, detail.before !== undefined),
      {
        signal,
      },
    )
    node.addEventListener(
      'entry',
      ({ detail }) => detail.channel === 'mwi' && this.#noteEntry(detail.key),
      { signal },
    )
  }

  /** The node has had time to find the others, so no server has a message that is not known. */
  settle(): void {
    this.#isSettled = true
    this.#tellAll()
  }

  stop(): void {
    this.#listening.abort()
  }

  // From Asterisk

  restarted(): void {
    this.#shown.clear()
  }

  accepted(): void {
    for (const [mailbox, { toldMs }] of this.#shown) {
      if (toldMs !== undefined) this.#shown.delete(mailbox)
    }
    this.#tellAll()
  }

  /** Asterisk leaves out the mailboxes that another server reported last, so none is withdrawn. */
  caughtUp(): void {
    for (const mailbox of this.#mirror.keys()) this.#mirror.update(mailbox, { told: [] })
    this.#tellAll()
  }

  /** Messages outlive their server. */
  lost(): void {
    this.#unchanged.clear()
  }

  reported(mailbox: string, report: Report): void {
    const { mailboxesIn, mailboxStorage = 'auto' } = this.#options.settings
    if (mailboxesIn?.test(mailbox) === false) return
    this.#unchanged.delete(mailbox)
    const isUnchanged = report.link === 'in step' && report.value === this.#known(mailbox).held
    if (mailboxStorage === 'auto' && isUnchanged && this.#cluster.own(mailbox) !== undefined) {
      this.#guess(mailbox, report)
    } else this.#take(mailbox, { ...report, isShared: mailboxStorage !== 'separate' })
  }

  /**
   * One mailbox with the same counts suggests shared storage: another server reported a message in
   * between, and it was deleted here. Several at once come from `voicemail reload`. One mailbox can
   * have several names, `100@default` and `100@device`.
   */
  #guess(mailbox: string, report: Report): void {
    this.#unchanged.set(mailbox, report)
    if (this.#unchanged.size > 1) return
    this.#options.clock.after(reloadMs, () => {
      const reports = this.#unchanged
      this.#unchanged = new Map()
      if (this.#listening.signal.aborted) return
      const isShared =
        new Set([...reports].map(([name, { value }]) => `${name.split('@')[0]} ${value}`)).size ===
        1
      for (const [name, same] of reports) this.#take(name, { ...same, isShared })
    })
  }

  #take(mailbox: string, report: Report): void {
    const { value } = report
    const counts = countsOf(value)
    const known = this.#known(mailbox)
    const verdict = judge(report, known)
    const isChange = verdict === 'change'
    const { toldMs = Number.NEGATIVE_INFINITY } = this.#shown.get(mailbox) ?? {}
    const mayHaveCrossed =
      report.link === 'in step'
        ? this.#options.clock.now() - toldMs < crossingMs
        : isChange && known.time !== undefined
    if (mayHaveCrossed) this.#shown.delete(mailbox)
    else this.#shown.set(mailbox, { value })
    if (verdict !== 'echo') this.#mirror.update(mailbox, { held: value })
    // A message that waits on this server alone must be seen, whenever it came. A new server
    // without one switches off no lamp of others.
    const waitsHere = counts.newMessages > 0 && this.#options.settings.mailboxStorage !== 'shared'
    const isNow = isChange && (waitsHere || report.link === 'in step')
    const isSaid = value === known.held && value === textOf(this.#cluster.get(mailbox))
    if (isNow && !isSaid) this.#cluster.publish(mailbox, counts)
    else if (isChange && !isNow && known.time !== undefined) {
      this.#cluster.publish(mailbox, counts, { time: timeOf(report, known) })
    } else if (this.#cluster.own(mailbox) === undefined) {
      this.#cluster.publish(mailbox, counts, { time: 0 })
    }
    this.#tell(mailbox)
  }

  /**
   * A mailbox that is new or was withdrawn counts as empty. Earlier releases kept nothing but the
   * entry.
   */
  #known(mailbox: string): Known {
    const own = textOf(this.#cluster.own(mailbox))
    const known = this.#mirror.get(mailbox)
    if (known.held === undefined) {
      return {
        ...known,
        held: own ?? empty,
        time: own === undefined ? undefined : this.#cluster.timeOf(mailbox),
      }
    }
    return this.#cluster.isUnset(mailbox) ? { told: [], held: empty } : known
  }

  // To Asterisk

  #tellAll(): void {
    for (const mailbox of this.#cluster.keys()) this.#tell(mailbox)
  }

  /**
   * Tells Asterisk the newest counts if it shows others. `isChange`: they replaced some that were
   * known.
   */
  #tell(mailbox: string, isChange = false): void {
    const { settings, link, clock } = this.#options
    if (link.state !== 'in step') return
    this.#noteEntry(mailbox)
    if (settings.mode !== 'bridge' || settings.mailboxesOut?.test(mailbox) === false) return
    const value = textOf(this.#cluster.get(mailbox)) ?? (isChange ? empty : undefined)
    if (value === undefined || value === this.#shown.get(mailbox)?.value) return
    const { newMessages, oldMessages } = countsOf(value)
    // A server that is not found yet can have a newer report of a message that waits.
    if (newMessages === 0 && !isChange && !this.#isSettled) return
    const shown = { value, toldMs: Number.POSITIVE_INFINITY }
    this.#shown.set(mailbox, shown)
    const message = {
      type: 'mailboxstate',
      uniqueid: mailbox,
      old: oldMessages,
      new: newMessages,
      eid: otherEntity,
    } as const
    link.publisher.publish(mailbox, message, () => (shown.toldMs = clock.now()))
  }

  /** Whatever Asterisk counts from now on is newer than the present entry. */
  #noteEntry(mailbox: string): void {
    const { link, settings } = this.#options
    if (link.state !== 'in step') return
    const { held } = this.#mirror.get(mailbox)
    // On shared storage that entry is its own last count too.
    const counted =
      settings.mailboxStorage === 'shared' ? (textOf(this.#cluster.get(mailbox)) ?? held) : held
    if (counted !== undefined) {
      this.#mirror.update(mailbox, { held: counted, time: this.#cluster.timeOf(mailbox) })
    }
    if (held === undefined || held === counted) return
    // Its queue can still have the count from before.
    this.#mirror.tell(mailbox, held)
    const { told } = this.#mirror.get(mailbox)
    link.afterReports(
      () => this.#mirror.get(mailbox).told === told && this.#mirror.update(mailbox, { told: [] }),
    )
  }
}

const textOf = (counts: MailboxCounts | undefined): string | undefined =>
  counts && `${counts.newMessages}/${counts.oldMessages}`

function countsOf(text: string): MailboxCounts {
  const [newMessages = 0, oldMessages = 0] = text.split('/').map(Number)
  return { newMessages, oldMessages }
}
