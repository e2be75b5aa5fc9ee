import { setTimeout as sleep } from 'node:timers/promises'
import { plainAsterisk, sipPublicationConfig } from '../../../test/support/pbx/plain-asterisk.ts'
import {
  startPbxServers,
  type PbxTemplate,
  type PbxServer,
} from '../../../test/support/pbx/server.ts'
import { Cleanup } from '../../harness/cleanup.ts'
import { range } from '../../harness/numbers.ts'
import { asteriskRequirement, canRunAsterisk, setState, setUpLampfield } from '../../harness/pbx.ts'
import { cpuMs } from '../../harness/processes.ts'
import { formatCount, type Bench, type Row, type Suite } from '../../harness/suite.ts'
import { now, repeatUntil, withTimeout } from '../../harness/time.ts'

/** The load test cycles through this many devices, at one change per millisecond. */
const load = { devices: 1000, changes: 10_000 }

interface ServerPair {
  readonly writer: PbxServer
  readonly reader: PbxServer
}

export const asterisk: Suite = {
  question:
    'How fast do Asterisk servers share states through Lampfield, compared with SIP PUBLISH?',
  title:
    'Two real Asterisk servers, each with its node, and then the same servers that publish to each other',
  network: 'namespaces',

  async run(bench) {
    if (!canRunAsterisk()) return bench.leaveOut('asterisk', asteriskRequirement)

    const bridged = bench.beginRow('through Lampfield')
    await bridged.attempt(() => measureWithLampfield(bench, bridged))
    if (bench.isBaseline) return

    const direct = bench.beginRow('Asterisk directly')
    await direct.attempt(() => measureDirectly(direct))
  },
}

async function measureWithLampfield(bench: Bench, row: Row): Promise<void> {
  await using cleanup = new Cleanup()
  const servers = await startPbxServers(cleanup, [plainAsterisk, plainAsterisk])
  await setUpLampfield(servers, bench.lampfield)
  await measurePair({ writer: servers[0]!, reader: servers[1]! }, row)
}

async function measureDirectly(row: Row): Promise<void> {
  await using cleanup = new Cleanup()

  const servers = await startPbxServers(
    cleanup,
    ['10.77.0.2', '10.77.0.1'].map(templatePublishingTo),
  )
  const pair = { writer: servers[0]!, reader: servers[1]! }

  // Restart the sending Asterisk now that the receiving one is up. If its first SIP PUBLISH came
  // too early and was refused, it would have stopped publishing altogether.
  await killAsterisk(pair.writer)
  await pair.writer.startAsterisk()
  await measurePair(pair, row)
}

async function measurePair(pair: ServerPair, row: Row): Promise<void> {
  // Turn off the writer's manager events, which cost CPU time and are not read.
  await pair.writer.manager.action('Events', { EventMask: 'off' })

  // Repeat a first change until it arrives, because changes are lost until the servers are
  // connected.
  await repeatUntil(untilShown(pair.reader, ['Custom:first'], 'INUSE'), () => {
    setState(pair.writer, 'Custom:first', 'NOT_INUSE')
    setState(pair.writer, 'Custom:first', 'INUSE')
  })

  await measureLatency(pair, row)
  await measureLoad(pair, row)
  for (const count of [1000, 6000]) {
    row.add(
      `a start until it shows ${formatCount(count, 'device')} (ms)`,
      await timeRestart(pair, count),
    )
  }
}

async function measureLatency(pair: ServerPair, row: Row): Promise<void> {
  const timesMs: number[] = []
  for (const change of range(300)) {
    timesMs.push(await timeChange(pair, 'Custom:single', alternatingState(change)))
    await sleep(10)
  }

  // Discard the first 100 samples as warm-up, because V8 had not optimised the code yet.
  row.add('single change (ms)', ...timesMs.slice(100))
}

async function measureLoad(pair: ServerPair, row: Row): Promise<void> {
  // Report the first load run separately, because V8 is still compiling code then, which competes
  // for the same cores.
  row.add('behind after the first 10 s of 1,000 changes/s (ms)', await timeBacklog(pair, 0))

  for (const run of [1, 2]) {
    const before = { at: now(), asteriskMs: cpuMs('asterisk'), nodeMs: cpuMs('node') }
    row.add('behind after each further 10 s (ms)', await timeBacklog(pair, run))

    const percentOf = (ms: number): number => (100 * ms) / (now() - before.at)
    row.add(
      'meanwhile both Asterisks (% of a core)',
      percentOf(cpuMs('asterisk') - before.asteriskMs),
    )
    row.add('meanwhile both nodes (% of a core)', percentOf(cpuMs('node') - before.nodeMs))
  }
}

/**
 * Runs the load test, and then returns the latency of one more change, which shows how far
 * replication has fallen behind.
 */
async function timeBacklog(pair: ServerPair, run: number): Promise<number> {
  const startedAt = now()
  for (let sent = 0; sent < load.changes; sent += 1) {
    if (sent > now() - startedAt) await sleep(5)

    const pass = Math.floor(sent / load.devices)
    setState(pair.writer, deviceOf(sent % load.devices), alternatingState(pass))
  }

  await sleep(5)
  return timeChange(pair, `Custom:last${run}`, 'INUSE')
}

async function timeRestart(pair: ServerPair, count: number): Promise<number> {
  const { writer, reader } = pair
  const devices = range(count).map(deviceOf)
  for (const device of devices) setState(writer, device, 'BUSY')
  await timeChange(pair, `Custom:ready${count}`, 'INUSE')

  await killAsterisk(reader)
  const startedAt = now()
  await reader.startAsterisk()
  const shown = untilShown(reader, devices, 'BUSY')
  await reader.manager.action('DeviceStateList')
  return (await shown) - startedAt
}

/**
 * Kills Asterisk and waits for the process to disappear, because a new Asterisk refuses to start
 * while the old one exists.
 */
async function killAsterisk(server: PbxServer): Promise<void> {
  await server.killAsterisk()
  await server.run('while [ -e /proc/$(cat /run/asterisk/asterisk.pid) ]; do sleep 0.01; done')
}

async function timeChange(
  { writer, reader }: ServerPair,
  device: string,
  state: string,
): Promise<number> {
  const shown = untilShown(reader, [device], state)
  const setAt = now()
  setState(writer, device, state)
  return (await shown) - setAt
}

/** Resolves with the time at which the server has reported `state` for all of the devices. */
function untilShown(
  { manager }: PbxServer,
  devices: readonly string[],
  state: string,
): Promise<number> {
  const missing = new Set(devices)
  const shown = new Promise<number>((resolve) => {
    manager.onEvent = ({ Event, Device = '', State }) => {
      if (Event === 'DeviceStateChange' && State === state) missing.delete(Device)
      if (missing.size === 0) resolve(now())
    }
  })
  return withTimeout(180_000, 'a change', shown)
}

const deviceOf = (number: number): string => `Custom:bench${number}`
const alternatingState = (number: number): string => (number % 2 === 0 ? 'INUSE' : 'NOT_INUSE')

function templatePublishingTo(address: string): PbxTemplate {
  const pjsip = `${plainAsterisk.files['pjsip.conf']}${sipPublicationConfig(address)}`
  return { ...plainAsterisk, files: { ...plainAsterisk.files, 'pjsip.conf': pjsip } }
}
