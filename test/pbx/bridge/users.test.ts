/**
 * Tests the summary devices `User:` and `Pause:`, which a node publishes for each FreePBX user in
 * addition to the states of the user's phones.
 */
import { describe, expect, test } from 'vitest'
import { publishUserDevices } from '../../../src/pbx/bridge/state/user-devices.ts'
import { silentLog } from '../../../src/engine/basics/log.ts'
import type { DeviceState } from '../../../src/index.ts'
import { addServers, FaithfulCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive } from '../../support/virtual-wait.ts'

async function startTwoServers() {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [{ node: home }, { node: other }] = await addServers(cluster, 2)
  publishUserDevices(home, new Map([['200', ['DAHDI/1', 'PJSIP/5001']]]), silentLog)
  publishUserDevices(other, new Map(), silentLog)
  await waitUntilAllAlive(cluster)
  /** Publishes a device state as if the node's Asterisk had reported it, and lets it replicate. */
  const report = async (
    device: string,
    state: DeviceState | undefined,
    node = home,
  ): Promise<void> => {
    await (state === undefined
      ? node.unset('device_state', device)
      : node.set('device_state', device, state))
    await cluster.pass(100)
  }
  return {
    other,
    report,
    stateOnOther: (device: string) => other.get('device_state', device),
  }
}

describe('the summary devices of a FreePBX user', () => {
  test("User: aggregates only the phones on the user's home server", async () => {
    const { other, report, stateOnOther } = await startTwoServers()
    await report('DAHDI/1', 'INUSE', other)
    await report('DAHDI/1', 'NOT_INUSE')
    expect(stateOnOther('User:200')).toBe('NOT_INUSE')
    await report('PJSIP/5001', 'RINGING')
    expect(stateOnOther('User:200')).toBe('RINGING')
    await report('PJSIP/5001', undefined)
    await report('DAHDI/1', undefined)
    expect(stateOnOther('User:200')).toBeUndefined()
  })

  test('Pause: is in use while the user is paused in a queue on the home server', async () => {
    const { other, report, stateOnOther } = await startTwoServers()
    const pauseDevice = (queue: number): string => `Queue:${queue}_pause_Local/201@from-queue/n`
    await report(pauseDevice(400), 'INUSE', other)
    expect(stateOnOther('Pause:201')).toBeUndefined()
    // Report the queue pause before the user's phone, because Asterisk reports its devices in any
    // order.
    await report(pauseDevice(400), 'INUSE')
    await report('PJSIP/201', 'NOT_INUSE')
    await report(pauseDevice(401), 'NOT_INUSE')
    expect(stateOnOther('Pause:201')).toBe('INUSE')
    await report(pauseDevice(400), 'NOT_INUSE')
    expect(stateOnOther('Pause:201')).toBeUndefined()
  })

  test('Pause: follows an agent who has only a web phone', async () => {
    const { report, stateOnOther } = await startTwoServers()
    await report('Queue:400_pause_Local/201@from-queue/n', 'INUSE')
    await report('PJSIP/99201', 'NOT_INUSE')
    expect(stateOnOther('Pause:201')).toBe('INUSE')
    await report('PJSIP/99201', undefined)
    expect(stateOnOther('Pause:201')).toBeUndefined()
  })
})
