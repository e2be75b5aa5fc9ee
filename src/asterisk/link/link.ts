/**
 * The link with Asterisk for one event package, as a state machine. Asterisk sends its reports
 * through one queue, and does not say where the old ones end. So the node publishes a mark under
 * Asterisk's own entity ID. Asterisk reports it like any own state, behind all earlier ones.
 *
 *     any state ── a report without a tag ──► starting ──┐
 *     absent, refused ── Asterisk answers ──► catching up ┴── the mark returns ──► in step
 *     any state ── silence ──► absent         any state ── an error status ──► refused
 */
import { randomInt } from 'node:crypto'
import type { Cancel, Clock } from '../../cluster/environment.ts'
import type { EntityId } from '../../model/entity-id.ts'
import { Publication, Publisher, type PublicationOptions } from './publisher.ts'
import type { LinkState, Report } from '../reconciler/report.ts'
import type { SipResponse } from '../sip/message.ts'
import { markMessage, markOf, otherEntity, reportOf, type StateMessage } from './state-message.ts'

/** Asterisk is asked again after a refusal, since the user may have loaded its configuration. */
export const retryMs = 5000
/** When it refuses a state, it is stopping, or its configuration was removed. */
const stoppingMs = 1000

/**
 * With a password, a probe is a publication only this often, because Asterisk writes each one into
 * its security log.
 */
const authenticatedProbeMs = 60_000

/**
 * A filter in pjsip.conf can swallow the mark. The queue counts as empty when Asterisk has answered
 * for this time, with few reports and no new name. It is longer than the pause before Asterisk
 * repeats a message (timer T2 of RFC 3261).
 */
const quiet = { ms: 6000, reportsMax: 300 }

/** Takes the reports of one event package, and tells Asterisk what the cluster has. */
export interface Exchange {
  /** Asterisk has started anew, and has forgotten what it was told. */
  restarted(): void
  /** Asterisk accepts states, and may lack any of them. */
  accepted(): void
  reported(key: string, report: Report): void
  /** The link is in step now. Asterisk has these keys, and has reported all that it was told. */
  caughtUp(keys: ReadonlySet<string>): void
  /** Asterisk is absent, or refuses this node. */
  lost(): void
}

export interface LinkOptions extends PublicationOptions {
  readonly clock: Clock
  /** The entity ID of Asterisk, as far as it is known. */
  readonly entity: () => EntityId
  /** Asterisk refused a request, or with undefined accepted one. */
  readonly refused: (response: SipResponse | undefined) => void
}

/** A mark on its way through Asterisk. */
interface Mark {
  readonly entity: EntityId
  readonly returned: readonly (() => void)[]
  /** Since when Asterisk has been quiet, and how much it has reported since. */
  quietMs: number
  reports: number
}

export class Link {
  readonly publisher: Publisher
  readonly #options: LinkOptions
  #exchange: Exchange | undefined
  #state: LinkState = 'catching up'
  /**
   * Whether reports can be missing, so that Asterisk must be asked for all. One that starts while
   * the node listens reports all by itself.
   */
  #hasGap = true
  /** The merged reports that wait until the link is in step. */
  readonly #backlog = new Map<string, { readonly first: string; value: string }>()
  /**
   * Carries questions, marks and probes. Asterisk handles the requests of one publication in order.
   */
  #questions: Publication
  #cancelRetry: Cancel = () => {}
  /** Tells the marks of this link from those that an earlier one has left in the queue. */
  #markNumber = 0
  #mark: Mark | undefined
  /** What waits for the next mark. */
  #unmarked: (() => void)[] = []
  #probedAt = Number.NEGATIVE_INFINITY
  /** Whether the last mark returned, which proves that states flow both ways. */
  hasRoundTrip = false
  received = 0

  constructor(options: LinkOptions) {
    this.#options = options
    this.#questions = new Publication(options)
    this.publisher = new Publisher({ ...options, refused: () => this.#refuse(stoppingMs) })
  }

  get state(): LinkState {
    return this.#state
  }

  /** Until this call, reports only wait. */
  start(exchange: Exchange): void {
    this.#exchange = exchange
    if (this.#state === 'starting') exchange.restarted()
    this.#ask()
  }

  stop(): void {
    this.#enter('absent')
    this.#exchange = undefined
  }

  /** Asterisk sent a request without a tag: no node has answered this process before. */
  begin(): void {
    if (this.#state !== 'starting') {
      this.#hasGap = this.#state === 'catching up' || this.#state === 'refused'
    }
    this.#enter('starting')
    this.#backlog.clear()
    this.#exchange?.restarted()
    this.#ask()
  }

  /** Reports may have been lost. */
  catchUp(): void {
    this.#hasGap = true
    this.#enter('catching up')
    this.#ask()
  }

  /** Asterisk is gone. Any answer ends this state. */
  lose(): void {
    this.#enter('absent')
    this.#exchange?.lost()
    this.#questions.request(undefined, () => this.catchUp())
  }

  /** Exchanges nothing more, until Asterisk starts anew. */
  suspend(): void {
    if (this.#state === 'refused') return this.#cancelRetry()
    this.#enter('refused')
    this.#exchange?.lost()
  }

  /** Asterisk published something. */
  take(message: StateMessage): void {
    if (this.#state === 'absent') this.catchUp()
    // A mark under another entity ID does not return.
    if (this.#mark !== undefined && this.#mark.entity !== message.eid) {
      this.#sendMark(this.#mark.returned)
    }
    if (message.type === 'refresh') {
      return this.#state === 'in step' ? this.#exchange?.accepted() : undefined
    }
    const number = markOf(message)
    if (number !== undefined) return number === this.#markNumber ? this.#endMark(true) : undefined
    const [key, value] = reportOf(message) ?? []
    if (key === undefined || value === undefined) return
    this.received++
    if (this.#mark !== undefined) this.#mark.reports++
    if (this.#state === 'in step') this.#exchange?.reported(key, { value, link: 'in step' })
    else this.#merge(key, value)
  }

  /**
   * Calls back when Asterisk has reported all that it has accepted so far, unless the link changes
   * its state before.
   */
  afterReports(call: () => void): void {
    this.#unmarked.push(call)
    this.#markNext()
  }

  /**
   * Asks for a sign of life. An Asterisk that was restarted with another configuration can still
   * answer, and refuse states.
   */
  probe(): void {
    if (this.#state === 'refused' || this.#questions.isBusy) return
    const { clock, credentials } = this.#options
    if (credentials !== undefined && clock.now() < this.#probedAt + authenticatedProbeMs) {
      return this.#questions.ping(() => this.#markNext())
    }

    this.#probedAt = clock.now()
    this.#questions.request(undefined, ({ status }) =>
      status >= 300 ? this.catchUp() : this.#markNext(),
    )
  }

  /** Call it regularly. `answers`: Asterisk has been heard lately. */
  tick(answers: boolean): void {
    const mark = this.#mark
    if (mark === undefined) return
    const now = this.#options.clock.now()
    if (!answers || mark.reports > quiet.reportsMax) {
      Object.assign(mark, { quietMs: now, reports: 0 })
    } else if (now - mark.quietMs >= quiet.ms && !this.#questions.isBusy) this.#endMark(false)
  }

  #merge(key: string, value: string): void {
    const waiting = this.#backlog.get(key)
    if (waiting !== undefined) waiting.value = value
    else {
      this.#backlog.set(key, { first: value, value })
      if (this.#mark !== undefined) this.#mark.quietMs = this.#options.clock.now()
    }
  }

  /** Drops all that the earlier state had begun. */
  #enter(state: LinkState): void {
    this.#state = state
    this.publisher.close()
    this.#cancelRetry()
    this.#questions.cancel()
    this.#questions = new Publication(this.#options)
    this.#mark = undefined
    this.#unmarked = []
    this.hasRoundTrip = false
  }

  #ask(): void {
    if (this.#exchange === undefined) return
    const { event, entity } = this.#options
    this.#markNumber = randomInt(1, 2 ** 31)
    // Asterisk reads nothing before it has started, and reports nothing of another entity. So the
    // second message only asks whether it is ready.
    const question = this.#hasGap
      ? ({ type: 'refresh', eid: entity() } as const)
      : markMessage(event, 0, otherEntity)
    this.#request(question, () => {
      this.#options.refused(undefined)
      this.publisher.open()
      this.#sendMark([() => this.#finish()])
      this.#exchange?.accepted()
    })
  }

  #finish(): void {
    for (const [key, { first, value }] of this.#backlog) {
      this.#exchange?.reported(key, { value, first, link: this.#state })
    }
    const keys = new Set(this.#backlog.keys())
    this.#backlog.clear()
    this.#state = 'in step'
    this.#exchange?.caughtUp(keys)
  }

  #refuse(pauseMs: number): void {
    this.#enter('refused')
    this.#exchange?.lost()
    this.#cancelRetry = this.#options.clock.after(pauseMs, () => this.catchUp())
  }

  #request(message: StateMessage, accepted: () => void): void {
    this.#questions.cancel()
    this.#questions.request(message, (response) => {
      if (response.status < 300) return accepted()
      this.#options.refused(response)
      this.#refuse(retryMs)
    })
  }

  #markNext(): void {
    if (this.#mark === undefined && this.#unmarked.length > 0 && !this.#questions.isBusy) {
      this.#sendMark(this.#unmarked.splice(0))
    }
  }

  #sendMark(returned: readonly (() => void)[]): void {
    const { event, entity, clock } = this.#options
    this.#mark = { entity: entity(), returned, quietMs: clock.now(), reports: 0 }
    this.#request(markMessage(event, this.#markNumber, entity()), () => this.#markNext())
  }

  #endMark(hasReturned: boolean): void {
    const mark = this.#mark
    if (mark === undefined) return
    this.#mark = undefined
    this.hasRoundTrip = hasReturned
    // A mark that was given up can still come.
    if (!hasReturned) this.#markNumber = randomInt(1, 2 ** 31)
    for (const call of mark.returned) call()
    const { event } = this.#options
    // Asterisk keeps the mark of mailboxes. As that of another entity it is never reported again,
    // not even to a node of an earlier release.
    if (event === 'asterisk-mwi') this.publisher.publish('', markMessage(event, 0, otherEntity))
    this.#markNext()
  }
}
