import { describe, expect, test } from 'vitest'
import { sleep, until } from '../../support/wait.ts'
import { startServers } from '../../support/bridge/bridged-server.ts'

describe.concurrent('the bridge', () => {
  test('delivers every device state to the other Asterisks in order', async (t) => {
    const [a, b] = await startServers(t, 2)
    const states = ['NOT_INUSE', 'RINGING', 'INUSE', 'ONHOLD'] as const
    for (const state of states) a.asterisk.set('Custom:presence', state)
    await until(() => b.asterisk.device('Custom:presence') === 'ONHOLD')
    expect(b.asterisk.receivedStates).toEqual(states.map((state) => `Custom:presence ${state}`))
    b.asterisk.set('Custom:presence', 'RINGING')
    await until(() => a.asterisk.device('Custom:presence') === 'RINGINUSE')
  })

  test('delivers every message count to the other Asterisks in order', async (t) => {
    const [a, b] = await startServers(t, 2)
    for (const [newMessages, oldMessages] of [
      [2, 0],
      [1, 1],
      [0, 2],
      [0, 0],
    ] as const) {
      a.asterisk.setMailbox('bunny-rabbit', newMessages, oldMessages)
    }
    await until(() => b.asterisk.receivedStates.length === 4)
    expect(b.asterisk.receivedStates).toEqual([
      'bunny-rabbit 2/0',
      'bunny-rabbit 1/1',
      'bunny-rabbit 0/2',
      'bunny-rabbit 0/0',
    ])
  })

  test('does not share transient states or MWI devices', async (t) => {
    const [a, b] = await startServers(t, 2)
    a.asterisk.publishUncached('Local/100@default', 'INUSE')
    a.asterisk.set('MWI:100@default', 'INUSE')
    a.asterisk.set('PJSIP/100', 'INUSE')
    await until(() => b.asterisk.device('PJSIP/100') === 'INUSE')
    expect(b.asterisk.receivedStates).toEqual(['PJSIP/100 INUSE'])
  })

  test('shares DAHDI phones although their states are not cachable', async (t) => {
    const [a, b] = await startServers(t, 2)
    a.asterisk.publishUncached('DAHDI/1', 'INUSE')
    await until(() => b.asterisk.device('DAHDI/1') === 'INUSE')
    a.asterisk.publishUncached('DAHDI/1', 'NOT_INUSE')
    await until(() => b.asterisk.device('DAHDI/1') === 'NOT_INUSE')
  })

  test('withdraws a per-call device when its call ends', async (t) => {
    const [a, b] = await startServers(t, 2)
    for (const [device, last] of [
      ['AudioSocket/127.0.0.1:9092-40325ec2-5efd-4bd3-805f-53576e581d13', 'UNKNOWN'],
      ['MulticastRTP/0x7f2c1c0083f8', 'NOT_INUSE'],
    ] as const) {
      a.asterisk.set(device, 'INUSE')
      await until(() => b.asterisk.device(device) === 'INUSE')
      a.asterisk.set(device, last)
      await until(() => b.asterisk.device(device) === 'UNKNOWN')
    }
    await until(() => b.bridge.status().devicesTold === 0)
    expect([...a.node.entries('device_state'), ...b.node.entries('device_state')]).toEqual([])
    expect(a.bridge.status().devices).toBe(0)
  })

  test('delivers the last state of each device after a burst of 5,000 changes', async (t) => {
    const [a, b] = await startServers(t, 2)
    const last = new Map<string, string>()
    for (let change = 0; change < 5000; change++) {
      const device = `Custom:storm-${change % 100}`
      const state = change % 2 === 0 ? 'INUSE' : 'RINGING'
      void a.node.set('device_state', device, change > 4900 ? 'BUSY' : state)
      last.set(device, change > 4900 ? 'BUSY' : state)
    }
    await until(() => [...last].every(([device, state]) => b.asterisk.device(device) === state))
  })

  test('acknowledges an overlong device name, so that Asterisk continues', async (t) => {
    const [a] = await startServers(t, 1)
    a.asterisk.set('x'.repeat(2000), 'INUSE')
    a.asterisk.set('Custom:next', 'INUSE')
    await until(() => a.node.get('device_state', 'Custom:next') === 'INUSE')
  })

  test('sends nothing to Asterisk in observe mode', async (t) => {
    const [a, b] = await startServers(t, 2, { mode: 'observe' })
    a.asterisk.set('Custom:a', 'INUSE')
    a.asterisk.setMailbox('100@default', 1)
    await until(
      () =>
        b.node.get('device_state', 'Custom:a') === 'INUSE' &&
        b.node.get('mwi', '100@default') !== undefined,
    )
    await sleep(500)
    expect(b.asterisk.receivedStates).toEqual([])
  })

  test('applies its inbound and outbound filters', async (t) => {
    const [a, b] = await startServers(t, 2, {
      devicesIn: /^custom:/i,
      devicesOut: /b$/,
      mailboxesIn: /@default$/,
    })
    for (const device of ['PJSIP/b', 'Custom:a', 'Custom:b']) a.asterisk.set(device, 'INUSE')
    for (const mailbox of ['1@other', '1@default']) a.asterisk.setMailbox(mailbox, 1)
    await until(
      () => b.asterisk.hasMessageWaiting('1@default') && b.asterisk.device('Custom:b') === 'INUSE',
    )
    expect(b.node.list('device_state').map(({ key }) => key)).toEqual(['Custom:a', 'Custom:b'])
    expect(b.asterisk.receivedStates).toHaveLength(2)
  })

  test('adopts the entity ID of its Asterisk', async (t) => {
    const [a] = await startServers(t, 1)
    a.asterisk.set('Custom:a', 'INUSE')
    await until(() => a.node.get('device_state', 'Custom:a') === 'INUSE')
    expect(a.node.entity).toBe(a.asterisk.eid)
  })

  test("reports a configured entity ID that differs from Asterisk's", async (t) => {
    const [a] = await startServers(t, 1)
    a.asterisk.set('Custom:a', 'INUSE')
    await until(() => a.node.get('device_state', 'Custom:a') === 'INUSE')
    await a.stopNode()
    await a.startNode({ entityId: '02:00:00:00:00:09', entityFixed: true })
    await until(() => a.bridge.status().problems.length > 0)
    const [problem] = a.bridge.status().problems
    expect(problem).toContain(
      'Asterisk has the entity ID 02:00:00:00:00:01 and this node has 02:00:00:00:00:09',
    )
    expect(a.warnings).toContain(`asterisk: ${problem}`)
    expect(a.node.get('device_state', 'Custom:a')).toBeUndefined()
  })
})
