/**
 * Generates random histories of two or three PBX servers in virtual time. Users and applications
 * change switches, call forwarding and mailboxes, while Asterisk and the nodes restart at any
 * moment, and Asterisk sometimes cannot send its reports.
 *
 * The histories check invariant 11: a shared switch or mailbox changes only when a user or an
 * application changed it. `bridge-alarm.ts` checks the alarm for an Asterisk that cannot report.
 *
 * In every fourth history, the second server is a warm spare of the first, and some servers have a
 * queue of the same name.
 *
 * Usage: `npm run simulate -- bridge [histories] [first seed] [--verbose] [--hash] [--trace]`
 */
import assert from 'node:assert/strict'
import { every } from '../../../src/engine/basics/clock.ts'
import type { Node } from '../../../src/engine/node/node.ts'
import type { DeviceState } from '../../../src/pbx/states/device-state.ts'
import type { MailboxCounts } from '../../../src/pbx/states/mailbox.ts'
import type { Counts } from '../../support/bridge/scripted-asterisk.ts'
import { VirtualSite } from '../../support/bridge/virtual-site.ts'
import { waitUntilAllAlive, waitUntil } from '../../support/virtual-wait.ts'
import { ReportAlarmOracle } from './bridge-alarm.ts'
import { RandomHistory } from './random-history.ts'
import type { HistoryOptions } from './settings.ts'

const switches = ['Custom:DAYNIGHT10', 'Custom:shift']
const mailboxes = ['100@default', '101@default']
/** The AstDB keys for do-not-disturb and call forwarding of one user. */
const userKeys = ['DND/104', 'CF/104']
/** A device that applications set through the node, on any server. */
const doorDevice = 'Custom:door'
/** The device of a queue that several servers have. Each of them must show its own state. */
const queueDevice = 'Queue:sales_avail'

/** The longest time that a spare needs to learn whether Asterisk runs on its main server. */
const maxRoleChangeMs = 10_000

/** The longest time that a change needs from Asterisk to its node, if neither is disturbed. */
const maxArrivalMs = 500

/** The lifetime of Asterisk's publications, shortened so that more faults span a refresh. */
const lifetimeSeconds = 15
/**
 * The longest time that a node needs to notice reports that Asterisk could not send, once Asterisk
 * can send again: two and a half lifetimes of a publication.
 */
const maxLossDetectionMs = 2.5 * 1000 * lifetimeSeconds

/** A change to a switch or mailbox that a user or an application made. */
interface UserChange {
  readonly site: VirtualSite
  readonly key: string
  readonly value: string
  readonly atMs: number
  /**
   * Whether the node is certain to have received the change promptly, rather than discovering it
   * later.
   */
  isReceived: boolean
  /**
   * Whether a cluster entry has been matched to this change. Each change can justify only one
   * entry.
   */
  hasEntry: boolean
  /** Whether Asterisk could not send the report of the change. */
  readonly isReportLost: boolean
  /** Whether the change was made in the Asterisk of a spare, and so need not count. */
  isDoubtful: boolean
  /** Whether the servers have since agreed without the change. See `#findHiddenChanges`. */
  readonly isHidden?: true
}

const formatValue = (value: unknown): string =>
  typeof value === 'object'
    ? `${(value as MailboxCounts).newMessages}/${(value as MailboxCounts).oldMessages}`
    : String(value)
const formatCounts = (counts: Counts | undefined): string =>
  `${counts?.new ?? 0}/${counts?.old ?? 0}`

interface BridgeOptions extends HistoryOptions {
  readonly onEffect?: (effect: string) => void
}

class BridgeHistory extends RandomHistory {
  declare readonly options: BridgeOptions
  readonly #sites: VirtualSite[] = []
  readonly #isStorageShared: boolean
  /** The changes made since all servers last agreed. */
  #changes: UserChange[] = []
  /**
   * Changes that have updated only one of a feature's BLF lamp and AstDB key so far. The second
   * half is cancelled if Asterisk is killed first.
   */
  readonly #pendingHalfChanges = new Set<{ readonly site: VirtualSite }>()
  readonly #restartedSites = new Set<VirtualSite>()
  /** The value of each key at the time when all servers last agreed. */
  readonly #agreedValues = new Map<string, string>()
  /**
   * Entries that were already checked, so that they are skipped when a restarted node republishes
   * them.
   */
  readonly #checkedEntries = new Set<string>()
  /** For each site, every state that its phones have had since its node last started. */
  readonly #phoneStates = new Map<VirtualSite, Set<string>>()
  /** The sites whose Asterisk cannot send now, each with the function that ends the fault. */
  readonly #sendFaults = new Map<VirtualSite, () => void>()
  /** For each site, the time until which reports that Asterisk could not send may be missing. */
  readonly #reportsMissingUntil = new Map<VirtualSite, number>()
  readonly #violations: string[] = []
  readonly #hasSpare: boolean
  /** The spare's latest entry for each mailbox, and whether it amends the count of a takeover. */
  readonly #spareCounts = new Map<string, { text: string; time: number; isAmendment: boolean }>()
  /** Since when the spare has been able to see that Asterisk runs on the main server. */
  #mainSeenSince: number | undefined
  #isPartitioned = false

  constructor(seed: number, options: BridgeOptions) {
    super(seed, options)
    this.#hasSpare = seed % 4 === 3
    this.#isStorageShared = !this.#hasSpare && this.chance(0.2)
  }

  get #spare(): VirtualSite | undefined {
    return this.#hasSpare ? this.#sites[1] : undefined
  }

  get #isSpareSurelyPassive(): boolean {
    return this.now - (this.#mainSeenSince ?? this.now) > maxRoleChangeMs
  }

  async run(): Promise<void> {
    await this.#createSites()
    for (let round = 0; round < 4; round++) {
      await this.#healAndCheck()
      for (let steps = this.pick([2, 4, 8, 16]); steps > 0; steps--) {
        await this.#runRandomStep(this.pick(this.#sites))
        await this.#passWithChecks(
          this.chance(0.03) ? 40_000 : this.random() * this.pick([5, 100, 2000, 5000]),
        )
      }
    }
    await this.#healAndCheck()
    if (this.#spare !== undefined) await this.#takeOver(this.#spare)
    this.#assertNoErrors()
  }

  async #createSites(): Promise<void> {
    const spool = this.#isStorageShared ? new Map<string, Counts>() : undefined
    const mailboxStorage = this.#isStorageShared ? 'shared' : 'separate'
    for (const server of await this.add(this.pick([2, 2, 3]), {
      latestDevices: switches,
      channels: ['device_state', 'mwi', 'shared_db'],
      clusterKey: new Uint8Array(32),
    })) {
      await server.stop()
      const version = this.pick([16, 22] as const)
      const site = new VirtualSite(
        server,
        {
          mailboxStorage,
          follow: ['dnd', 'forwarding'],
          credentials: { username: 'node', password: 'secret' },
          ...(this.#hasSpare &&
            this.#sites.length === 1 && { copyOf: this.#sites[0]!.server.name }),
        },
        { version, spool, lifetimeSeconds },
      )
      const { asterisk } = site
      this.#sites.push(site)
      site.onDebug = (line) => this.log(site.server.name, `  ${line}`)
      site.onEffect = (effect) => this.options.onEffect?.(`${this.now} ${server.name} ${effect}`)
      for (let phone = this.pick([1, 9, 40]); phone > 0; phone--) {
        asterisk.ownStates.set(this.#phoneOf(site, phone), 'NOT_INUSE')
      }
      for (const mailbox of mailboxes) asterisk.spool.set(mailbox, { new: 0, old: 0 })
      asterisk.ownStates.set(switches[0]!, this.pick(['INUSE', 'NOT_INUSE']))
      if (this.#hasSpare && this.chance(0.7)) asterisk.ownStates.set(queueDevice, 'NOT_INUSE')
      const poll = (): void => {
        if (asterisk.isBooted) asterisk.poll()
        this.clock.after(10_000, poll)
      }
      if (version > 16) poll()

      const alarmOracle = new ReportAlarmOracle(site, maxLossDetectionMs)
      every(this.clock, 500, () => {
        const problem = alarmOracle.check(this.now, !this.#sendFaults.has(site))
        if (problem !== undefined) this.#recordViolation(site, `${problem} at ${this.now} ms`, 21)
      })
    }
    if (!this.#hasSpare) return

    // A copy has only keys that the main server has, so give that server all of them.
    const { asterisk } = this.#sites[0]!
    asterisk.ownStates.set(switches[1]!, 'INUSE')
    asterisk.setSwitch('dnd', '104', 'YES')
    asterisk.setSwitch('forwarding', '104', '0301')
    every(this.clock, 500, () => this.#watchMainServer())
  }

  #watchMainServer(): void {
    const [main, spare] = this.#sites as [VirtualSite, VirtualSite]
    const isUndisturbed = ({ bridge, isStalled }: VirtualSite): boolean =>
      bridge !== undefined && !isStalled
    const isSeen =
      [main, spare].every(isUndisturbed) &&
      !this.#isPartitioned &&
      main.bridge!.status().connected &&
      spare.node
        .members()
        .some(({ name, status }) => name === main.server.name && status === 'alive')
    this.#mainSeenSince = isSeen ? (this.#mainSeenSince ?? this.now) : undefined
  }

  /** Stops Asterisk on the main server, after which a toggle on the spare must count everywhere. */
  async #takeOver(spare: VirtualSite): Promise<void> {
    this.log('the spare takes over')
    this.#killAsterisk(this.#sites[0]!)
    await this.#passWithChecks(maxRoleChangeMs)

    const device = switches[1]!
    const state = spare.asterisk.device(device) === 'INUSE' ? 'NOT_INUSE' : 'INUSE'
    this.#recordChange(spare, device, state).isDoubtful = false
    spare.asterisk.set(device, state)
    await this.#passWithChecks(maxArrivalMs)
    await this.#healAndCheck()
  }

  async #runRandomStep(site: VirtualSite): Promise<void> {
    const { asterisk, bridge } = site
    const steps: (readonly [
      isPossible: boolean,
      weight: number,
      name: string,
      run: () => unknown,
    ])[] = [
      [asterisk.isBooted, 5, 'a person sets a switch', () => this.#setSwitch(site)],
      [asterisk.isBooted, 4, 'a message is left or heard', () => this.#useMailbox(site)],
      [asterisk.isBooted, 5, 'a user sets a switch', () => this.#setUserSwitch(site)],
      [asterisk.isBooted, 2, 'calls', () => this.#simulateCalls(site)],
      [asterisk.isBooted, 1, 'core reload', () => asterisk.reload()],
      [asterisk.isBooted, 1, 'voicemail reload', () => asterisk.reloadVoicemail()],
      [asterisk.isBooted, 1, 'Asterisk is overloaded', () => this.#overload(site)],
      [this.#isReporting(site), 2, 'Asterisk cannot send', () => this.#failSends(site)],
      [this.#isReporting(site), 0.5, 'Asterisk stops publishing', () => this.#withdraw(site)],
      [bridge !== undefined, 0.5, 'the node stalls', () => this.#stall(site)],
      [asterisk.isRunning, 2, 'Asterisk is killed', () => this.#killAsterisk(site)],
      [
        asterisk.isRunning,
        2,
        'Asterisk restarts',
        () => (this.#killAsterisk(site), this.#startAsterisk(site)),
      ],
      [!asterisk.isRunning, 12, 'Asterisk starts', () => this.#startAsterisk(site)],
      [bridge !== undefined, 2, 'a program sets something', () => this.#writeFromApplication(site)],
      [
        bridge !== undefined,
        2,
        'the node is killed',
        () => (this.#markRecentChangesAtRisk(site), site.killNode()),
      ],
      [
        bridge !== undefined,
        2,
        'the node stops',
        () => (this.#markRecentChangesAtRisk(site), site.stopNode({ returns: this.chance(0.5) })),
      ],
      [
        bridge !== undefined,
        1,
        'the power fails',
        () => (this.#killAsterisk(site), site.killNode({ power: true })),
      ],
      [bridge === undefined, 6, 'the node starts', () => this.#startNode(site)],
      [true, 0.5, 'the server is cut off', () => this.#cutOff(site)],
      [true, 0.5, 'the network is mended', () => this.#healNetwork()],
    ]
    const possible = steps.filter(([isPossible]) => isPossible)
    let remainingWeight = this.random() * possible.reduce((sum, [, weight]) => sum + weight, 0)
    const [, , name, run] = possible.find(([, weight]) => (remainingWeight -= weight) < 0)!
    this.log(site.server.name, `${name} (${bridge?.status().link ?? 'no node'})`)
    await run()
  }

  // Actions of users and applications

  #setSwitch(site: VirtualSite): void {
    const [device, state] = [this.pick(switches), this.pick<DeviceState>(['INUSE', 'NOT_INUSE'])]
    if (site.asterisk.ownStates.get(device) === state) return site.asterisk.set(device, state)
    this.#recordChange(site, device, state)
    // Write the AstDB key as well, as FreePBX's day/night feature code does.
    if (device === switches[0]) {
      site.asterisk.database.set('DAYNIGHT/C10', state === 'INUSE' ? 'NIGHT' : 'DAY')
    }
    site.asterisk.set(device, state)
  }

  /**
   * Changes do-not-disturb or forwarding. Its BLF lamp and AstDB key change in random order, with a
   * random delay in between.
   */
  #setUserSwitch(site: VirtualSite): void {
    const { asterisk } = site
    const key = this.pick(userKeys)
    const [kind, value] =
      key === 'DND/104'
        ? (['dnd', this.pick(['YES', ''])] as const)
        : (['forwarding', this.pick(['0301', '+49302', ''])] as const)
    const lamp = `Custom:${key.replace('/', '')}`
    const delayMs = this.random() * this.pick([0, 0, 20, 20, 100, 2000, 20_000])
    const isAnnounced =
      (asterisk.ownStates.get(lamp) === 'BUSY') !== (value !== '') &&
      delayMs <= 100 &&
      this.#pendingHalfChanges.size === 0
    const setKey = (): void => {
      const before = asterisk.database.get(key) ?? ''
      // The bridge notices the key promptly only if the lamp changes at about the same time.
      // Otherwise it finds the change later.
      if (before !== value) {
        this.#recordChange(site, key, value).isReceived &&=
          isAnnounced && (before === '' || value === '')
      }
      asterisk.setKey(kind, '104', value)
    }
    const setLamp = (): void => asterisk.setLamp(kind, '104', value !== '')
    // Write the key first only if the lamp exists or follows at once, because the bridge cannot
    // know about a key that has never had a lamp.
    const [first, second] =
      this.chance(0.5) && (delayMs === 0 || asterisk.ownStates.has(lamp))
        ? [setKey, setLamp]
        : [setLamp, setKey]
    first()
    if (delayMs === 0) return second()
    this.log(
      site.server.name,
      `  ${first === setKey ? 'the lamp' : 'the key'} of ${key} follows in ${Math.round(delayMs)} ms`,
    )
    const halfChange = { site }
    this.#pendingHalfChanges.add(halfChange)
    this.clock.after(delayMs, () => this.#pendingHalfChanges.delete(halfChange) && second())
  }

  #useMailbox(site: VirtualSite): void {
    const [mailbox, newMessages] = [this.pick(mailboxes), this.pick([0, 0, 1, 2, 3])]
    if (site.asterisk.spool.get(mailbox)!.new !== newMessages) {
      this.#recordChange(site, mailbox, `${newMessages}/0`)
    }
    site.asterisk.setMailbox(mailbox, newMessages)
  }

  #writeFromApplication(site: VirtualSite): void {
    const { node } = site
    const [key, state] = [
      this.pick([...switches, ...mailboxes, doorDevice, doorDevice]),
      this.pick<DeviceState>(['INUSE', 'NOT_INUSE']),
    ]
    if (key === doorDevice) {
      return void (this.chance(0.3)
        ? node.unset('device_state', doorDevice)
        : node.set('device_state', doorDevice, state))
    }
    // Skip mailboxes on shared storage, where Asterisk's next poll would overwrite the
    // application's value.
    if (mailboxes.includes(key) && this.#isStorageShared) return
    const change = this.#recordChange(site, key, switches.includes(key) ? state : '0/0')
    change.isReceived = true
    change.isDoubtful = false
    void (switches.includes(key)
      ? node.set('device_state', key, state)
      : node.set('mwi', key, { newMessages: 0, oldMessages: 0 }))
  }

  #simulateCalls(site: VirtualSite): void {
    const phone = this.#phoneOf(site, 1)
    const callStates = ['RINGING', 'INUSE', 'NOT_INUSE'] as const
    for (let change = this.pick([1, 2, 3, 30]); change > 0; change--) {
      const state =
        callStates[
          (callStates.indexOf(site.asterisk.ownStates.get(phone) as 'INUSE') + 1) %
            callStates.length
        ]!
      this.#phoneStates.get(site)?.add(`${phone} ${state}`)
      site.asterisk.set(phone, state)
    }
    if (site.asterisk.ownStates.has(queueDevice)) {
      site.asterisk.set(queueDevice, this.pick(['INUSE', 'NOT_INUSE']))
    }
  }

  #phoneOf(site: VirtualSite, number: number): string {
    return `PJSIP/${100 * (this.#sites.indexOf(site) + 1) + number}`
  }

  #recordChange(site: VirtualSite, key: string, value: string): UserChange {
    const isReceived = this.#isReporting(site)
    const change = {
      site,
      key,
      value,
      atMs: this.now,
      isReceived,
      hasEntry: false,
      isDoubtful: site === this.#spare,
      isReportLost: this.#sendFaults.has(site),
    }
    this.log(site.server.name, `  ${key} = ${value}`)
    this.#changes.push(change)
    return change
  }

  /** Whether a report that Asterisk makes now reaches the node promptly, and is live. */
  #isReporting(site: VirtualSite): boolean {
    const { asterisk, bridge } = site
    const isInStep = bridge?.status().link === 'in step' && asterisk.isBooted
    return (
      isInStep && asterisk.backlog === 0 && !asterisk.isOverloaded && !this.#mayMissReports(site)
    )
  }

  #mayMissReports(site: VirtualSite): boolean {
    return this.#sendFaults.has(site) || this.now < (this.#reportsMissingUntil.get(site) ?? 0)
  }

  // Faults

  #cutOff(site: VirtualSite): void {
    this.#isPartitioned = true
    this.hub.partition([site.server.name])
  }

  #healNetwork(): void {
    this.#isPartitioned = false
    this.hub.heal()
  }

  /**
   * Makes Asterisk discard its reports and refreshes for a while, as a closed firewall does. A start
   * of Asterisk or of the node ends the fault, because no gap can precede the first report.
   */
  async #failSends(site: VirtualSite): Promise<void> {
    const durationMs = this.random() * this.pick([1000, 8000, 30_000, 60_000, 120_000])
    this.log(site.server.name, `  for ${Math.round(durationMs)} ms`)
    this.#markRecentChangesAtRisk(site)
    site.asterisk.failsToSend = () => true

    const endFault = (): void => {
      cancel()
      site.asterisk.failsToSend = () => false
      this.#sendFaults.delete(site)
      this.#reportsMissingUntil.set(site, this.now + maxLossDetectionMs)
    }
    const cancel = this.clock.after(durationMs, endFault)
    this.#sendFaults.set(site, endFault)

    if (this.chance(0.5)) this.#useMailbox(site)
    // Other steps are too quick to span a refresh, so sometimes wait for most of the fault.
    if (this.chance(0.5)) await this.#passWithChecks(0.9 * durationMs)
  }

  /** Makes Asterisk withdraw its publications for a while. Only a restart of Asterisk ends that. */
  async #withdraw(site: VirtualSite): Promise<void> {
    this.#markRecentChangesAtRisk(site)
    site.asterisk.withdrawPublications()
    this.#sendFaults.set(site, () => this.#sendFaults.delete(site))
    await this.#passWithChecks(this.random() * 120_000)

    this.#killAsterisk(site)
    await this.#startAsterisk(site)
    this.#reportsMissingUntil.set(site, this.now + maxArrivalMs)
  }

  /** Suspends the node's process, while Asterisk keeps running. */
  async #stall(site: VirtualSite): Promise<void> {
    this.#markRecentChangesAtRisk(site)
    this.hub.pause(site.server.name)
    await this.#passWithChecks(this.random() * this.pick([3000, 30_000, 90_000]))
    this.hub.resume(site.server.name)
    await this.#passWithChecks(maxArrivalMs)
  }

  #markRecentChangesAtRisk(site: VirtualSite): void {
    for (const change of this.#changes) {
      if (change.site === site && this.now - change.atMs < maxArrivalMs) {
        change.isReceived = false
      }
    }
  }

  #overload(site: VirtualSite): void {
    this.#markRecentChangesAtRisk(site)
    site.asterisk.isOverloaded = true
    this.clock.after(this.pick([1000, 8000, 35_000]), () => (site.asterisk.isOverloaded = false))
  }

  #killAsterisk(site: VirtualSite): void {
    this.#markRecentChangesAtRisk(site)
    this.#restartedSites.add(site)
    for (const halfChange of this.#pendingHalfChanges) {
      if (halfChange.site === site) this.#pendingHalfChanges.delete(halfChange)
    }
    site.asterisk.kill()
  }

  async #startAsterisk(site: VirtualSite): Promise<void> {
    this.#sendFaults.get(site)?.()
    await site.asterisk.start(this.random() * this.pick([100, 5000]))
  }

  async #startNode(site: VirtualSite): Promise<void> {
    this.#sendFaults.get(site)?.()
    if (site === this.#sites[0] || site === this.#spare) this.#mainSeenSince = undefined
    this.#phoneStates.set(
      site,
      new Set(Array.from(site.asterisk.ownStates, ([device, state]) => `${device} ${state}`)),
    )
    await site.startNode((node) => {
      this.#watchEntries(site, node)
      if (this.#hasSpare) node.introduce(() => site.bridge?.memberMetadata() ?? {})
    })
  }

  // Checks

  /** Checks that every entry which the node writes is explained by a real change. */
  #watchEntries(site: VirtualSite, node: Node): void {
    // After a planned restart, the saved states stay until Asterisk reports others. Their events
    // fire late if the node starts on standby.
    const savedStates = new Map(
      Array.from(site.asterisk.ownStates.keys(), (key) => [key, node.own('device_state', key)]),
    )
    node.addEventListener('entry', ({ detail: { entity, key, value, time } }) => {
      if (entity !== node.entity || value === undefined || site.node !== node) return
      const text = formatValue(value)
      if (key.startsWith('PJSIP/')) {
        if (savedStates.get(key) === value) return
        savedStates.delete(key)

        // Check only states that this node wrote itself. While it is on standby, entries with its
        // entity ID can come from the previous incarnation, which has just lost power.
        if (
          node.own('device_state', key) !== undefined &&
          !this.#phoneStates.get(site)!.has(`${key} ${text}`)
        ) {
          this.#recordViolation(
            site,
            `publishes ${key} ${text} of a call that ended before it started`,
          )
        }
        return
      }
      const name = `${entity} ${key} ${text} ${time}`
      const isCombined = key === doorDevice || key === queueDevice || /^Custom:(DND|CF)/.test(key)
      if (isCombined || this.#checkedEntries.has(name)) return
      this.#checkedEntries.add(name)
      this.log(site.server.name, `  publishes ${key} = ${text} at ${time}`)
      const isAmendment = site === this.#spare && this.#recordSpareCount(site, key, text, time)
      // Entries with time 0 are a server's initial values at installation, which never override a
      // change.
      if (time === 0) return
      const changes = this.#changes.filter((change) => change.key === key)
      if (this.#isStorageShared && mailboxes.includes(key)) {
        if (
          text !== formatCounts(site.asterisk.spool.get(key)) &&
          !changes.some((change) => change.value === text)
        ) {
          this.#recordViolation(site, `brings back ${key} ${text}`)
        }
        return
      }
      const change = changes.find(
        (candidate) => candidate.site === site && candidate.value === text && !candidate.hasEntry,
      )
      if (change === undefined) {
        if (isAmendment) return
        this.#recordViolation(site, `sets ${key} to ${text}, and no person or program did`)
        return
      }
      change.hasEntry = true
      if (isAmendment) return

      const mayBeFromProgram = changes.some(
        (each) => each.site === site && each.value === text && !each.isDoubtful,
      )
      // The main server may have failed since it was last watched.
      if (site === this.#spare) this.#watchMainServer()
      if (site === this.#spare && this.#isSpareSurelyPassive && !mayBeFromProgram) {
        this.#recordViolation(site, `sets ${key} to ${text}, although its main server runs`)
      }
    })
  }

  /**
   * Returns whether an entry of the spare amends its count from a takeover. It must directly follow
   * that count, and either restore the main server's count or leave a lit lamp on.
   */
  #recordSpareCount({ node }: VirtualSite, key: string, text: string, time: number): boolean {
    if (!mailboxes.includes(key)) return false

    const previous = this.#spareCounts.get(key)
    const mainEntry = node
      .explain('mwi', key)
      .entries.find(({ name }) => name === this.#sites[0]!.server.name)
    const isMainCount = text === (mainEntry === undefined ? '0/0' : formatValue(mainEntry.value))
    const isAmendment =
      previous?.time === time - 1 &&
      (isMainCount || [previous.text, text].every((counts) => !counts.startsWith('0/')))
    this.#spareCounts.set(key, { text, time, isAmendment })
    return isAmendment
  }

  /** Whether the current count of a mailbox is the spare's amendment. */
  #isAmended(key: string): boolean {
    const entry = this.#spareCounts.get(key)
    return (
      entry?.isAmendment === true &&
      entry.time === this.#sites[0]!.node.internals.timeOfWinner('mwi', key)
    )
  }

  /**
   * Clears all faults, restarts whatever is down, and checks the values on which the servers
   * converge.
   */
  async #healAndCheck(): Promise<void> {
    this.log('everything is mended')
    this.#healNetwork()
    for (const site of this.#sites) {
      site.asterisk.isOverloaded = false
      this.#sendFaults.get(site)?.()
      if (!site.asterisk.isRunning) await this.#startAsterisk(site)
      if (site.bridge === undefined) await this.#startNode(site)
    }
    await waitUntilAllAlive(this, 60_000)
    await waitUntil(this, () => this.#pendingHalfChanges.size === 0, 20_000, 100)
    await this.#waitForLossDetection()
    await this.#passWithChecks(12_000)
    // Allow for transient differences: a mailbox poll briefly changes the local MWI lamp, and a BLF
    // lamp that disagrees with its AstDB key is corrected only after a few seconds.
    const tookMs = await this.until(() => this.#findDifferences().length === 0, 8000, 50)
    assert(tookMs !== undefined, this.#findDifferences().join('; '))
    for (const key of [...switches, ...mailboxes, ...userKeys]) {
      const value = this.#valueOf(this.#sites[0]!.node, key)
      const allowed = this.#allowedValues(key)
      assert(
        allowed === undefined || allowed.includes(value) || this.#isAmended(key),
        `${key} is ${value}, and must be ${allowed?.join(' or ')}`,
      )
      this.#agreedValues.set(key, value)
    }
    this.#changes = this.#findHiddenChanges()
    this.#restartedSites.clear()
  }

  /**
   * Returns the changes that a known limit hides. The node finds such a change when Asterisk next
   * reads that mailbox. There are two limits:
   *
   * - The report of a mailbox is lost, and a count from another server then replaces it in Asterisk's
   *   cache, so no catch-up can fetch it.
   * - Two nodes have each missed a change of a shared spool. Neither knows when its change happened,
   *   so the earlier one can win.
   */
  #findHiddenChanges(): UserChange[] {
    const isHidden = ({ site, key, value, isReportLost, hasEntry }: UserChange): boolean =>
      isReportLost &&
      !hasEntry &&
      mailboxes.includes(key) &&
      formatCounts(site.asterisk.spool.get(key)) === value &&
      site.asterisk.mailboxes.get(key)?.eid !== site.asterisk.eid
    const hasLostToMissedChange = (change: UserChange): boolean => {
      const { site, key, value, isReceived } = change
      const agreed = this.#agreedValues.get(key)
      const isInSpool =
        mailboxes.includes(key) && formatCounts(site.asterisk.spool.get(key)) === value
      const isMissedWinner = (other: UserChange): boolean =>
        other.key === key && other.value === agreed && other.site !== site && !other.isReceived
      const hasLost = value !== agreed && (change.isHidden ?? this.#changes.some(isMissedWinner))
      return this.#isStorageShared && isInSpool && !isReceived && hasLost
    }
    return this.#changes
      .filter((change) => isHidden(change) || hasLostToMissedChange(change))
      .map((change) => ({ ...change, isReceived: false, isHidden: true }))
  }

  /** Calls go on meanwhile, so that reports of devices cannot stand in for those of mailboxes. */
  async #waitForLossDetection(): Promise<void> {
    while (this.#sites.some((site) => this.#mayMissReports(site))) {
      for (const site of this.#sites) {
        if (site.asterisk.isBooted && this.chance(0.5)) this.#simulateCalls(site)
      }
      await this.#passWithChecks(10_000)
    }
  }

  #valueOf(node: Node, key: string): string {
    if (userKeys.includes(key)) return node.get('shared_db', key) ?? ''
    return formatValue(node.get(mailboxes.includes(key) ? 'mwi' : 'device_state', key))
  }

  /**
   * Lists every state in which an Asterisk differs from the cluster, or from a phone's real state.
   */
  #findDifferences(): string[] {
    const first = this.#sites[0]!.node
    const phones = this.#sites.flatMap(({ asterisk }) =>
      [...asterisk.ownStates].filter(([device]) => device.startsWith('PJSIP/')),
    )
    const lamps = [
      ...phones,
      ...[...switches, doorDevice].map(
        (device) => [device, first.get('device_state', device) ?? 'UNKNOWN'] as const,
      ),
    ]
    return this.#sites.flatMap(({ asterisk, bridge, server }) => {
      const shown = [
        ['link', bridge!.status().link, 'in step'],
        ['the problems', bridge!.status().problems.join(' '), ''],
        ...lamps.map(([device, state]) => [
          device,
          asterisk.device(device).replace('INVALID', 'UNKNOWN'),
          state,
        ]),
        [
          queueDevice,
          asterisk.device(queueDevice),
          asterisk.ownStates.get(queueDevice) ??
            first.get('device_state', queueDevice) ??
            'INVALID',
        ],
        ...mailboxes.map((mailbox) => [
          mailbox,
          formatCounts(asterisk.mailboxes.get(mailbox)),
          this.#valueOf(first, mailbox),
        ]),
        ...userKeys.flatMap((key) => [
          [key, asterisk.database.get(key) ?? '', this.#valueOf(first, key)],
          [
            `the lamp of ${key} on:`,
            asterisk.device(`Custom:${key.replace('/', '')}`) === 'BUSY',
            this.#valueOf(first, key) !== '',
          ],
        ]),
        [
          'DAYNIGHT/C10',
          asterisk.database.get('DAYNIGHT/C10'),
          this.#valueOf(first, switches[0]!) === 'INUSE' ? 'NIGHT' : 'DAY',
        ],
      ]
      return shown
        .filter(([, actual, expected]) => actual !== expected)
        .map(
          ([what, actual, expected]) => `${server.name} has ${what} ${actual}, and not ${expected}`,
        )
    })
  }

  /**
   * Returns the values that a key may have after the recorded changes. Returns undefined in the
   * first round, when any value is allowed.
   */
  #allowedValues(key: string): string[] | undefined {
    const agreed = this.#agreedValues.get(key)
    if (agreed === undefined) return undefined
    const changes = this.#changes.filter((change) => change.key === key)
    const last = changes.at(-1)
    if (last === undefined) return [agreed]
    const areInOrder = changes.every(
      ({ isReceived, atMs }, index) =>
        isReceived && atMs - (changes[index - 1]?.atMs ?? -maxArrivalMs) >= maxArrivalMs,
    )
    // A single change must win even if the node was down, because the node discovers it later. The
    // exception is a switch change, which is lost if Asterisk is killed.
    const isFound =
      changes.length === 1 &&
      !last.isHidden &&
      (mailboxes.includes(key) || !this.#restartedSites.has(last.site))
    const isCertain = (areInOrder || isFound) && !changes.some(({ isDoubtful }) => isDoubtful)
    return isCertain ? [last.value] : [agreed, ...changes.map(({ value }) => value)]
  }

  /**
   * Asserts that no bridge has logged an error, since that level is reserved for unexpected
   * failures.
   */
  #assertNoErrors(): void {
    for (const { server, errors } of this.#sites) {
      assert(errors.length === 0, `${server.name} has logged an error: ${errors[0]}`)
    }
  }

  #recordViolation(site: VirtualSite, problem: string, invariant = 11): void {
    this.#violations.push(`invariant ${invariant}: ${site.server.name} ${problem}`)
  }

  async #passWithChecks(ms: number): Promise<void> {
    await this.pass(ms)
    assert(this.#violations.length === 0, this.#violations[0])
    this.#assertNoErrors()
  }
}

/** Runs the bridge history for a seed, and rejects if it violates an invariant. */
export const simulateBridge = (seed: number, options: BridgeOptions = {}): Promise<void> =>
  new BridgeHistory(seed, options).run()
