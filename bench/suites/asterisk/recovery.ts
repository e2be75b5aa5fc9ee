import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { Lan } from '../../../test/support/lan.ts'
import {
  corosyncRequirement,
  hasCorosync,
  startCorosync,
} from '../../../test/support/pbx/corosync.ts'
import {
  notifyMailboxCommand,
  plainAsterisk,
  sipPublicationConfig,
} from '../../../test/support/pbx/plain-asterisk.ts'
import {
  startPbxServers,
  type PbxTemplate,
  type PbxServer,
} from '../../../test/support/pbx/server.ts'
import { Cleanup } from '../../harness/cleanup.ts'
import { LampPanel, type Lamps } from '../../harness/lamp-panel.ts'
import { timerCycleMs } from '../../harness/measures.ts'
import { range } from '../../harness/numbers.ts'
import { asteriskRequirement, canRunAsterisk, setState, setUpLampfield } from '../../harness/pbx.ts'
import {
  formatCount,
  MeasurementError,
  minQuotedSamples,
  type Sizes,
  type Bench,
  type Row,
  type Experiment,
} from '../../harness/experiment.ts'
import { now, repeatUntil } from '../../harness/time.ts'

/**
 * How often each mechanism for sharing states (Lampfield, SIP PUBLISH, res_corosync) is measured.
 * Each repetition uses a new pair of servers, so that damage from one cannot affect the next.
 */
const repetitionsOf = ({ faults = minQuotedSamples }: Sizes): number => faults
export const limitMs = 30_000
/**
 * Duration of the partition, chosen to exceed the timeouts of all mechanisms. The longest is in
 * SIP, which retransmits for 32 s.
 */
export const partitionMs = 40_000
const devicesPerServer = 20

/**
 * A way of sharing states. The function starts both Asterisk servers and configures them to use it.
 */
type Mechanism = (servers: readonly PbxServer[], bench: Bench) => Promise<void>

const mechanisms: Readonly<Record<string, Mechanism>> = {
  async Lampfield(servers, bench) {
    await Promise.all(servers.map((server) => server.startAsterisk()))
    await setUpLampfield(servers, bench.lampfield)
  },

  async 'SIP publication'(servers) {
    for (const [index, server] of servers.entries()) {
      await server.write(
        '/etc/asterisk/publication.conf',
        sipPublicationConfig(`10.77.0.${2 - index}`),
      )
      await server.startAsterisk()
    }
  },

  res_corosync: startCorosync,
}

/** One server of a pair, with the devices and the mailbox whose states originate on it. */
interface Side {
  readonly server: PbxServer
  readonly host: string
  readonly panel: LampPanel
  readonly devices: readonly string[]
  readonly mailbox: string
}

interface ServerPair {
  readonly row: Row
  readonly lan: Lan
  /**
   * The server into which faults are injected: its Asterisk is killed, and its network is
   * unplugged.
   */
  readonly faulty: Side
  readonly healthy: Side
}

/** measurements.md describes the method. */
export const asteriskRecovery: Experiment = {
  title: (sizes) =>
    `How long lamps stay wrong, in ${formatCount(repetitionsOf(sizes), 'pair')} of Asterisk servers for each row`,
  network: 'namespaces',
  flags: ['faults'],
  limitMs,

  async run(bench) {
    if (!canRunAsterisk()) return bench.leaveOut('asterisk-recovery', asteriskRequirement)

    await using cleanup = new Cleanup()
    const pairs = await startPairs(bench, cleanup)
    if (pairs.length === 0) return

    const version = await pairs[0]!.healthy.server.run('asterisk -V')
    bench.remark(`All servers ran ${version}.`)

    for (const pair of pairs) await pair.row.attempt(() => measureChanges(pair))
    await runStaggered(pairs, 1000, measureCrash)
    await runStaggered(pairs, 5000, measureRestart)
    await runStaggered(pairs, 1000, measurePartition)
  },
}

/**
 * Starts a pair of servers for each mechanism and repetition. The mechanisms are interleaved in the
 * returned list, so that changes in the machine's load affect them all alike.
 */
async function startPairs(bench: Bench, cleanup: Cleanup): Promise<ServerPair[]> {
  const rows = chooseMechanisms(bench).map((name) => ({ name, row: bench.beginRow(name) }))

  const pairs: ServerPair[] = []
  for (const { name, row } of range(repetitionsOf(bench.sizes)).flatMap(() => rows)) {
    await row.attempt(async () => {
      const lan = new Lan(cleanup, 2)
      const servers = await startPbxServers(cleanup, range(2).map(createTemplate), lan.hosts, false)
      await mechanisms[name]!(servers, bench)

      const [faulty, healthy] = servers.map((server, index) => createSide(server, lan, index))
      const pair = { row, lan, faulty: faulty!, healthy: healthy! }
      await prepareLamps(pair)
      pairs.push(pair)
    })
  }
  return pairs
}

function chooseMechanisms(bench: Bench): string[] {
  if (bench.isBaseline) return ['Lampfield']
  if (hasCorosync()) return Object.keys(mechanisms)

  bench.leaveOut('res_corosync', corosyncRequirement)
  return Object.keys(mechanisms).filter((name) => name !== 'res_corosync')
}

/**
 * Runs a measurement on all pairs concurrently, since it consists mostly of waiting. The starts are
 * staggered by up to `headStartMs`, so that the pairs' bursts of CPU work don't overlap.
 */
async function runStaggered(
  pairs: readonly ServerPair[],
  headStartMs: number,
  measure: (pair: ServerPair) => Promise<void>,
): Promise<void> {
  const measurements: Promise<void>[] = []
  for (const pair of pairs) {
    const measurement = pair.row.attempt(() => measure(pair))
    measurements.push(measurement)
    await Promise.race([measurement, sleep(headStartMs)])
  }
  await Promise.all(measurements)
}

/**
 * Lights the device and mailbox lamps of each server, and waits until the other server shows them
 * too.
 */
async function prepareLamps({ faulty, healthy }: ServerPair): Promise<void> {
  for (const side of [faulty, healthy]) await side.panel.connect(side.server)

  for (const [side, other] of [
    [faulty, healthy],
    [healthy, faulty],
  ] as const) {
    // Repeat a probe change until it arrives, because changes are lost until the servers are
    // connected.
    const probe = `Custom:probe-${side.server.name}`
    await repeatUntil(expectShown(other, lampsOf([probe], true)), () => {
      setState(side.server, probe, 'NOT_INUSE')
      setState(side.server, probe, 'INUSE')
    })

    // Also set each device to idle on the other server, as if the phone were configured on both.
    // Without that, Asterisk would send no event when res_corosync removes the device's only state.
    setLamps(other, lampsOf(side.devices, false))
    setLamps(side, lampsOf(side.devices, true))
    await side.server.run(notifyMailboxCommand(1, 0))
    await expectShown(other, allLampsOf(side))
  }
}

async function measureChanges({ row, faulty, healthy }: ServerPair): Promise<void> {
  const timesMs: number[] = []
  for (const change of range(200)) {
    const lamp = lampsOf(['Custom:single'], change % 2 === 0)
    const setAt = now()
    setLamps(faulty, lamp)
    timesMs.push((await expectShown(healthy, lamp)) - setAt)
    await sleep(10)
  }

  // Discard the first 100 samples as warm-up, because V8 had not optimised the code yet.
  row.add('a change (ms)', ...timesMs.slice(100))
}

async function measureCrash({ row, faulty, healthy }: ServerPair): Promise<void> {
  await expectShown(healthy, allLampsOf(faulty))

  // Start the shell that kills Asterisk in advance, so that its startup time is not measured.
  const script = 'pid=$(cat /run/asterisk/asterisk.pid); echo; read line; kill -9 "$pid"'
  const shell = faulty.server.spawn(['sh', '-c', script])
  await once(shell.stdout!, 'data')
  shell.stdin!.end('\n')

  row.add('Asterisk crashes (ms)', await timeUntilShown(healthy, lampsOf(faulty.devices, false)))
}

async function measureRestart({ row, faulty, healthy }: ServerPair): Promise<void> {
  await faulty.server.startAsterisk()
  const connected = faulty.panel.connect(faulty.server)
  row.add('a restart (ms)', await timeUntilShown(faulty, allLampsOf(healthy)))
  await connected
}

/**
 * Measures both a power loss and the healing of a partition. To the healthy server, the start of a
 * partition looks exactly like the other server losing power.
 */
async function measurePartition({ row, lan, faulty, healthy }: ServerPair): Promise<void> {
  // Set the mailbox again. After the earlier crash, Asterisk restored its custom devices but not
  // its mailbox state.
  await faulty.server.run(notifyMailboxCommand(1, 0))
  await expectShown(healthy, allLampsOf(faulty))
  await expectShown(faulty, allLampsOf(healthy))

  await sleep(Math.random() * timerCycleMs)
  lan.unplug(faulty.host)
  const partition = sleep(partitionMs + Math.random() * timerCycleMs)
  const powerLoss = timeUntilShown(healthy, lampsOf(faulty.devices, false))
  const changes = await Promise.all([changeLamps(faulty), changeLamps(healthy)])
  row.add('power loss (ms)', await powerLoss)

  await partition
  lan.plug(faulty.host)
  const expected = new Map(changes.flatMap((lamps) => [...lamps]))
  const timesMs = await Promise.all([faulty, healthy].map((side) => timeUntilShown(side, expected)))
  row.add('a partition heals (ms)', Math.max(...timesMs))
}

/**
 * Turns off every second device lamp and the mailbox lamp of a server, as if calls had ended and
 * the voicemail had been played. Returns the expected state of that server's lamps.
 */
async function changeLamps(side: Side): Promise<Lamps> {
  const devices = new Map(side.devices.map((device, index) => [device, index % 2 === 1]))
  setLamps(side, new Map([...devices].filter(([, isOn]) => !isOn)))
  await side.server.run(notifyMailboxCommand(0, 1))
  return new Map([...devices, [side.mailbox, false]])
}

function setLamps({ server }: Side, lamps: Lamps): void {
  for (const [device, isOn] of lamps) setState(server, device, isOn ? 'INUSE' : 'NOT_INUSE')
}

/** Returns how long it takes until a server shows the given lamps, capped at `limitMs`. */
async function timeUntilShown({ panel }: Side, lamps: Lamps): Promise<number> {
  const startedAt = now()
  return Math.min(limitMs, (await panel.untilShown(lamps, limitMs)) - startedAt)
}

/**
 * Waits until a server shows the given lamps, and returns the time at which it did. Use it while no
 * fault is injected, because a timeout then means a broken setup and throws a `MeasurementError`.
 */
async function expectShown({ server, panel }: Side, lamps: Lamps): Promise<number> {
  const shownAt = await panel.untilShown(lamps, limitMs)
  if (shownAt === Infinity) {
    const names = panel.wrongLamps(lamps).join(', ')
    throw new MeasurementError(`${server.name} showed wrong lamps before a fault: ${names}`)
  }
  return shownAt
}

function lampsOf(names: readonly string[], isOn: boolean): Lamps {
  return new Map(names.map((name) => [name, isOn]))
}

function allLampsOf({ devices, mailbox }: Side): Lamps {
  return lampsOf([...devices, mailbox], true)
}

function createSide(server: PbxServer, lan: Lan, index: number): Side {
  return {
    server,
    host: lan.hosts[index]!,
    panel: new LampPanel(),
    devices: range(devicesPerServer).map((number) => `Custom:${server.name}-${number}`),
    mailbox: mailboxOf(index),
  }
}

function mailboxOf(index: number): string {
  return `${101 + index}@default`
}

function createTemplate(index: number): PbxTemplate {
  const pjsip = `[udp]
type = transport
protocol = udp
bind = 0.0.0.0
[mail]
type = endpoint
incoming_mwi_mailbox = ${mailboxOf(index)}
#tryinclude publication.conf
`
  return { ...plainAsterisk, files: { ...plainAsterisk.files, 'pjsip.conf': pjsip } }
}
