import { setTimeout as sleep } from 'node:timers/promises'
import type { PbxServer } from '../../../test/support/pbx/server.ts'
import { Cleanup } from '../../harness/cleanup.ts'
import { collectSamples } from '../../harness/measures.ts'
import { range } from '../../harness/numbers.ts'
import {
  deviceNames,
  pairStartersOf,
  timeChanges,
  untilShown,
  type PbxPair,
} from '../../harness/pbx-pair.ts'
import { asteriskRequirement, canRunAsterisk } from '../../harness/pbx.ts'
import { formatCount, type Row, type Experiment } from '../../harness/experiment.ts'
import { now } from '../../harness/time.ts'

const restartsPerSize = 3

/** measurements.md describes the method. */
export const asteriskChanges: Experiment = {
  title:
    'Two real Asterisk servers, each with its node, and then the same servers that publish to each other',
  network: 'namespaces',

  async run(bench) {
    if (!canRunAsterisk()) return bench.leaveOut('asterisk-changes', asteriskRequirement)

    for (const [name, startPair] of pairStartersOf(bench)) {
      const row = bench.beginRow(name)
      await row.attempt(async () => {
        await using cleanup = new Cleanup()
        const pair = await startPair(cleanup)
        bench.remark(`All servers ran ${await pair.reader.run('asterisk -V')}.`)

        await measureLatency(pair, row)
        await measureRestarts(pair, row, deviceNames(1000), 'INUSE')
        await measureRestarts(pair, row, deviceNames(6000), 'BUSY')
      })
    }
  },
}

async function measureLatency(pair: PbxPair, row: Row): Promise<void> {
  const timesMs: number[] = []
  for (const change of range(300)) {
    const state = change % 2 === 0 ? 'INUSE' : 'NOT_INUSE'
    timesMs.push(await timeChanges(pair, ['Custom:single'], state))
    await sleep(10)
  }

  // Discard the first 100 samples as warm-up, because V8 had not optimised the code yet.
  row.add('single change (ms)', ...timesMs.slice(100))
}

async function measureRestarts(
  pair: PbxPair,
  row: Row,
  devices: readonly string[],
  state: string,
): Promise<void> {
  await timeChanges(pair, devices, state)

  const timesMs = await collectSamples(() => timeRestart(pair.reader, devices, state), {
    count: restartsPerSize,
  })
  row.add(`a start until it shows ${formatCount(devices.length, 'device')} (ms)`, ...timesMs)
}

async function timeRestart(
  server: PbxServer,
  devices: readonly string[],
  state: string,
): Promise<number> {
  // Wait for the process to disappear, because a new Asterisk refuses to start beside the old one.
  await server.killAsterisk()
  await server.run('while [ -e /proc/$(cat /run/asterisk/asterisk.pid) ]; do sleep 0.01; done')

  const startedAt = now()
  await server.startAsterisk()
  const shown = untilShown(server, devices, state)
  await server.manager.action('DeviceStateList')
  return (await shown) - startedAt
}
