/** Two real Asterisk servers that share device states, of which one writes and the other reads. */
import { plainAsterisk, sipPublicationConfig } from '../../test/support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxServer, type PbxTemplate } from '../../test/support/pbx/server.ts'
import type { Cleanup } from './cleanup.ts'
import { range } from './numbers.ts'
import { setState, setUpLampfield } from './pbx.ts'
import { formatCount, type Bench } from './experiment.ts'
import { now, repeatUntil, withTimeout } from './time.ts'

const showTimeoutMs = 180_000

export interface PbxPair {
  readonly writer: PbxServer
  readonly reader: PbxServer
}

/** Starts a pair, and resolves once the reader shows the writer's changes. */
type PairStarter = (cleanup: Cleanup) => Promise<PbxPair>

/** Returns the ways of sharing states that a run compares, by the name of their row. */
export function pairStartersOf({ lampfield, isBaseline }: Bench): Map<string, PairStarter> {
  const starters = new Map<string, PairStarter>()
  starters.set('through Lampfield', (cleanup) => startBridgedPair(cleanup, lampfield))
  if (!isBaseline) starters.set('Asterisk directly', startPublishingPair)
  return starters
}

async function startBridgedPair(cleanup: Cleanup, library: string): Promise<PbxPair> {
  const servers = await startPbxServers(cleanup, [plainAsterisk, plainAsterisk])
  await setUpLampfield(servers, library)
  return untilConnected(servers)
}

async function startPublishingPair(cleanup: Cleanup): Promise<PbxPair> {
  const templates = ['10.77.0.2', '10.77.0.1'].map(templatePublishingTo)
  const servers = await startPbxServers(cleanup, templates, undefined, false)

  // Start the writer last. If its first SIP PUBLISH is refused, it stops publishing altogether.
  for (const server of servers.toReversed()) await server.startAsterisk()
  return untilConnected(servers)
}

function templatePublishingTo(address: string): PbxTemplate {
  const pjsip = `${plainAsterisk.files['pjsip.conf']}${sipPublicationConfig(address)}`
  return { ...plainAsterisk, files: { ...plainAsterisk.files, 'pjsip.conf': pjsip } }
}

async function untilConnected(servers: readonly PbxServer[]): Promise<PbxPair> {
  const pair = { writer: servers[0]!, reader: servers[1]! }

  // Turn off the writer's manager events, which cost CPU time and are not read.
  await pair.writer.manager.action('Events', { EventMask: 'off' })

  // Repeat a first change until it arrives, because changes are lost until the servers are
  // connected.
  await repeatUntil(untilShown(pair.reader, ['Custom:first'], 'INUSE'), () => {
    setState(pair.writer, 'Custom:first', 'NOT_INUSE')
    setState(pair.writer, 'Custom:first', 'INUSE')
  })
  return pair
}

export function deviceNames(count: number): string[] {
  return range(count).map((number) => `Custom:bench${number}`)
}

/** Sets devices on the writer all at once, and returns the time until the reader shows them all. */
export async function timeChanges(
  { writer, reader }: PbxPair,
  devices: readonly string[],
  state: string,
): Promise<number> {
  const shown = untilShown(reader, devices, state)
  const startedAt = now()
  for (const device of devices) setState(writer, device, state)
  return (await shown) - startedAt
}

/**
 * Resolves with the time at which the server has reported `state` for all of the devices. Asterisk
 * reports only changes, so no device may be in that state already.
 */
export function untilShown(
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
  return withTimeout(showTimeoutMs, `showing ${formatCount(devices.length, 'change')}`, shown)
}
