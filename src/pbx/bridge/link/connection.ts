/**
 * The node's connection to the local Asterisk. It owns the SIP socket, and routes each incoming SIP
 * request to its handler. It also owns two links (see `link.ts`), one for device states and one for
 * mailboxes.
 */
import type { Clock } from '../../../engine/basics/clock.ts'
import { refusalAdvice, setupRemedy, withSetupRemedy, type Problem } from '../problems.ts'
import type { Reconciler } from '../reconciler/reconciler.ts'
import { formatAddress, type AsteriskSettings } from '../settings.ts'
import {
  headerOf,
  isInitialPublish,
  type SipHeaders,
  type SipRequest,
  type SipResponse,
} from '../sip/message.ts'
import { SipSocket, type SipReply } from '../sip/socket.ts'
import type { Udp } from '../sip/udp.ts'
import { EntityIdentity, type EntityIdentityOptions } from './entity-identity.ts'
import { Link, linkStates, type LinkState } from './link.ts'
import { eventPackages, parseStateMessage, type EventPackage } from './state-message.ts'
import { Watchdog } from './watchdog.ts'

const allowHeaders: SipHeaders = [['allow', 'PUBLISH, MESSAGE, OPTIONS']]
const defaultExpiresSeconds = 3600

/**
 * Asterisk keeps a copy of the entity tag from every response until it stops, so the tag must be
 * short. Without a tag, each PUBLISH would look like the first one after a restart.
 */
const entityTag = '1'

/** How many publications to remember: the two current ones, and those of earlier Asterisk processes. */
const maxPublications = 8

export interface AsteriskConnectionOptions extends EntityIdentityOptions {
  readonly settings: AsteriskSettings
  readonly udp: Udp
  readonly clock: Clock
}

export class AsteriskConnection {
  readonly socket: SipSocket
  readonly identity: EntityIdentity
  readonly links: Readonly<Record<EventPackage, Link>>
  readonly #watchdog: Watchdog
  /** The highest CSeq number of each publication, by event package and Call-ID, latest last. */
  readonly #highestSequences = new Map<string, number>()
  readonly #publishedEvents = new Set<EventPackage>()

  constructor(private readonly options: AsteriskConnectionOptions) {
    const { sipListen, asterisk } = options.settings

    this.socket = new SipSocket({ ...options, listen: sipListen, peer: asterisk })
    this.identity = new EntityIdentity(options)
    this.links = {
      'asterisk-devicestate': this.#createLink('asterisk-devicestate'),
      'asterisk-mwi': this.#createLink('asterisk-mwi'),
    }

    const { socket, identity, links } = this
    this.#watchdog = new Watchdog({ ...options, socket, identity, links })
  }

  /** Whether Asterisk responds. */
  get isConnected(): boolean {
    return this.#watchdog.isConnected
  }

  /** The overall state of the connection, which is the less advanced of the two links' states. */
  get state(): LinkState {
    if (!this.isConnected) return 'absent'
    const states = Object.values(this.links).map(({ state }) => state)
    return linkStates.find((state) => states.includes(state))!
  }

  /** Opens the SIP socket. `onMessage` is called with the body of each MESSAGE request. */
  open(onMessage: (body: string) => void): Promise<void> {
    return this.socket.open({
      onActivity: () => this.#watchdog.onActivity(),
      onRequest: (request) => {
        switch (request.method) {
          case 'PUBLISH':
            return this.#onPublish(request)
          case 'MESSAGE':
            onMessage(request.body)
            return { status: 200, headers: allowHeaders }
          case 'OPTIONS':
            return { status: 200, headers: allowHeaders }
          default:
            return { status: 405, headers: allowHeaders }
        }
      },
    })
  }

  start(reconcilers: Readonly<Record<EventPackage, readonly Reconciler[]>>): void {
    for (const event of eventPackages) this.links[event].start(reconcilers[event])
    this.#watchdog.start()
  }

  close(): void {
    this.#watchdog.stop()
    for (const link of Object.values(this.links)) link.stop()
    this.socket.close()
  }

  #createLink(event: EventPackage): Link {
    const { settings, problems, clock, log } = this.options
    return new Link({
      event,
      socket: this.socket,
      identity: this.identity,
      uri: `sip:${settings.name}@${formatAddress(settings.asterisk)}`,
      credentials: settings.credentials,
      clock,
      log,
      onAccepted: () => problems.clear(`${event}-refused`),
      onRefused: (response) => problems.raise(`${event}-refused`, this.#describeRefusal(response)),
    })
  }

  /**
   * Handles a PUBLISH request from Asterisk. Error responses are avoided where possible, because
   * Asterisk discards a state that the node refuses. The SIP-If-Match header is not verified, since
   * each request carries a complete state.
   */
  #onPublish(request: SipRequest): SipReply {
    const event = eventPackages.find((name) => name === headerOf(request, 'event'))
    if (event === undefined) {
      return { status: 489, headers: [['allow-events', eventPackages.join(', ')]] }
    }

    const expires = headerOf(request, 'expires') ?? String(defaultExpiresSeconds)
    const headers: SipHeaders = [
      ['sip-etag', entityTag],
      ['expires', expires],
    ]

    // Count the request before parsing its body, or a malformed body would look like a lost request.
    const order = this.#recordPublish(event, request)
    if (order === 'late') return { status: 200, headers }

    // With a lifetime of 0, Asterisk withdraws its publication. The previous deadline must then stay,
    // because Asterisk may never start another publication.
    if (Number.parseInt(expires, 10) !== 0) {
      this.#watchdog.onPublication(event, 1000 * (Number(expires) || defaultExpiresSeconds))
    }

    if (order === 'after a gap') {
      this.#watchdog.onLostReports()
      this.links[event].onLostReports()
    }

    const message = request.body === '' ? undefined : parseStateMessage(request.body)
    if (message !== undefined) this.#recordAsteriskEntityId(message.eid)
    if (isInitialPublish(request)) this.links[event].onInitialPublish()

    if (this.identity.hasConflict) {
      for (const link of Object.values(this.links)) link.suspend()
    } else if (message !== undefined) {
      this.links[event].onMessage(message)
    }

    return { status: 200, headers }
  }

  /**
   * Records a PUBLISH, and returns its position in its publication. Asterisk numbers the requests of
   * each publication consecutively, including the requests that it fails to send. A `late` request is
   * a copy or was overtaken, so applying it would undo a newer state.
   */
  #recordPublish(event: EventPackage, request: SipRequest): 'in order' | 'after a gap' | 'late' {
    const publication = `${event} ${headerOf(request, 'call-id')}`
    const sequence = Number.parseInt(headerOf(request, 'cseq') ?? '', 10)
    const highest = this.#highestSequences.get(publication)
    if (highest !== undefined && sequence <= highest) return 'late'

    const isFirstOfEvent = !this.#publishedEvents.has(event)
    this.#publishedEvents.add(event)
    this.#highestSequences.delete(publication)
    this.#highestSequences.set(publication, sequence)
    for (const oldest of this.#highestSequences.keys()) {
      if (this.#highestSequences.size <= maxPublications) break
      this.#highestSequences.delete(oldest)
    }

    if (isInitialPublish(request)) return 'in order'
    // If the catch-up has ended without a single report, Asterisk's answer to it was lost.
    if (isFirstOfEvent && this.links[event].isInStep) return 'after a gap'
    return highest !== undefined && sequence > highest + 1 ? 'after a gap' : 'in order'
  }

  /**
   * Records Asterisk's entity ID, taken from a message that Asterisk sent. If the node was holding
   * back the device states of other servers until it knew that ID, it sends them now.
   */
  #recordAsteriskEntityId(entity: string): void {
    const link = this.links['asterisk-devicestate']
    const wereRemoteStatesWithheld = this.identity.isAsteriskIdUncertain && !link.isInStep
    this.identity.onReport(entity)
    if (wereRemoteStatesWithheld && !this.identity.hasConflict) link.resendAll()
  }

  #describeRefusal({ status, reason }: SipResponse): Problem {
    const address = formatAddress(this.socket.peer)
    const remedy = this.#remedyFor(status)
    return { message: `Asterisk at ${address} refuses this node (${status} ${reason}).`, remedy }
  }

  #remedyFor(status: number): string {
    const { node, settings } = this.options
    if (status === 489) {
      return (
        'Load its module res_pjsip_publish_asterisk.so. If Asterisk refuses to load it, there is ' +
        `no entity ID: set "entityid = ${node.entity}" in [options] of asterisk.conf, and ` +
        'restart Asterisk.'
      )
    }
    if (
      status === 403 ||
      status === 404 ||
      (status === 401 && settings.credentials !== undefined)
    ) {
      return withSetupRemedy(refusalAdvice[status])
    }
    return setupRemedy
  }
}
