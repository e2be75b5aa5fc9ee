import { rmSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { expectThroughout, sleep, until } from '../../support/wait.ts'
import { ScriptedAsterisk } from '../../support/bridge/scripted-asterisk.ts'
import { plannedRestartMs, startServers } from '../../support/bridge/bridged-server.ts'

describe.concurrent('a failure of Asterisk', () => {
  test('a crash withdraws its device states until it is back', async (t) => {
    const [a, b] = await startServers(t, 2)
    a.asterisk.set('Custom:a', 'INUSE')
    b.asterisk.set('Custom:b', 'BUSY')
    await until(
      () => b.asterisk.device('Custom:a') === 'INUSE' && a.asterisk.device('Custom:b') === 'BUSY',
    )
    const refreshCountBefore = a.asterisk.refreshes['asterisk-devicestate']
    a.asterisk.kill()
    await until(() => b.asterisk.device('Custom:a') === 'UNKNOWN', 5000)
    expect(a.bridge.status()).toMatchObject({ connected: false, devices: 0 })
    await a.asterisk.start(1000)
    await until(
      () => b.asterisk.device('Custom:a') === 'INUSE' && a.asterisk.device('Custom:b') === 'BUSY',
    )
    expect(a.bridge.status()).toMatchObject({ connected: true, problems: [] })
    // The node must not request a refresh, because Asterisk reports all its devices by itself when
    // it starts.
    expect(a.asterisk.refreshes['asterisk-devicestate']).toBe(refreshCountBefore)
  })

  test('a restart on another SIP port does not stop replication', async (t) => {
    const [a, b] = await startServers(t, 2)
    a.asterisk.kill()
    const movedAsterisk = new ScriptedAsterisk(a.asterisk.eid, a.settings.sipListen.port)
    t.onTestFinished(() => movedAsterisk.kill())
    await movedAsterisk.start()
    movedAsterisk.set('Custom:a', 'INUSE')
    b.asterisk.set('Custom:b', 'BUSY')
    await until(
      () =>
        b.asterisk.device('Custom:a') === 'INUSE' && movedAsterisk.device('Custom:b') === 'BUSY',
    )
    expect(a.bridge.status()).toMatchObject({
      asterisk: `127.0.0.1:${movedAsterisk.port}`,
      connected: true,
      problems: [],
    })
  })

  test('silence is reported as a problem with a remedy', async (t) => {
    const [a] = await startServers(t, 1)
    a.asterisk.kill()
    await until(() => a.warnings.length > 0)
    expect(a.warnings[0]).toMatch(
      `Asterisk does not answer at 127.0.0.1:${a.asterisk.port}. Start Asterisk.`,
    )
    expect(a.bridge.status()).toMatchObject({
      connected: false,
      problems: [expect.stringContaining('does not answer')],
    })
    expect(a.bridge.counts()).toMatchObject({ asterisk_problems: 1 })
  })

  test('a missing configuration is reported until Asterisk loads it', async (t) => {
    const [a, b] = await startServers(t, 2)
    b.asterisk.set('Custom:b', 'INUSE')
    a.asterisk.kill()
    a.asterisk.ownStates.set('Custom:a', 'INUSE')
    a.asterisk.status = 401
    await a.asterisk.start()
    await until(() => a.bridge.status().problems.length > 0)
    expect(a.bridge.status().problems).toEqual([
      expect.stringMatching(
        /refuses this node \(401 .*\)\. To check .* run "lampfield asterisk setup"/,
      ),
    ])
    a.asterisk.status = undefined
    a.asterisk.reload()
    await until(
      () => a.asterisk.device('Custom:b') === 'INUSE' && b.asterisk.device('Custom:a') === 'INUSE',
    )
    await until(() => a.bridge.status().problems.length === 0)
  })

  test('a refusal after a quick restart is detected without any other server', async (t) => {
    const [a] = await startServers(t, 1)
    a.asterisk.setMailbox('100@default', 1)
    const isRefused = (): boolean =>
      a.bridge.status().problems.some((problem) => problem.includes('refuses this node (403'))
    const restart = async (
      status: number | undefined,
      publishes = status === undefined,
    ): Promise<void> => {
      a.asterisk.kill()
      a.asterisk.status = status
      await a.asterisk.start()
      if (publishes) a.asterisk.reload()
    }
    for (const publishes of [true, false]) {
      await restart(403, publishes)
      await until(isRefused)
      await expectThroughout(6000, isRefused)
      expect(a.bridge.status().problems[0]).toContain('run "lampfield asterisk setup"')
      await restart(undefined)
      await until(() => a.bridge.status().problems.length === 0)
    }
  })
})

describe.concurrent('a node that stops', () => {
  test('turns off no BLF lamp during a planned restart', async (t) => {
    const [a, b] = await startServers(t, 2)
    a.asterisk.set('Custom:a', 'INUSE')
    b.asterisk.set('Custom:b', 'INUSE')
    await until(
      () => b.asterisk.device('Custom:a') === 'INUSE' && a.asterisk.device('Custom:b') === 'INUSE',
    )
    const areLampsOn = (): boolean =>
      b.asterisk.device('Custom:a') === 'INUSE' && a.asterisk.device('Custom:b') === 'INUSE'
    const before = { ...a.asterisk.refreshes }
    const restart = (async () => {
      await a.stopNode({ returns: true })
      await sleep(1000)
      await a.startNode()
    })()
    // Watch beyond the allowed time, after which only the new incarnation keeps the lamps on.
    await expectThroughout(plannedRestartMs + 2000, areLampsOn)
    await restart
    expect(a.asterisk.refreshes).toEqual({
      'asterisk-devicestate': before['asterisk-devicestate'] + 1,
      'asterisk-mwi': before['asterisk-mwi'] + 1,
    })
  })

  test('withdraws the states of other servers from its Asterisk', async (t) => {
    const [a, b] = await startServers(t, 2)
    b.asterisk.set('Custom:b', 'INUSE')
    await until(() => a.asterisk.device('Custom:b') === 'INUSE')
    await a.stopNode()
    expect(a.asterisk.device('Custom:b')).toBe('UNKNOWN')
    expect(b.asterisk.device('Custom:b')).toBe('INUSE')
  })

  test('withdraws at its next start the states of a server that left meanwhile', async (t) => {
    const [a, b] = await startServers(t, 2)
    b.asterisk.set('Custom:b', 'INUSE')
    await until(() => a.asterisk.device('Custom:b') === 'INUSE')
    await a.stopNode({ returns: true })
    await b.stopNode()
    await a.startNode()
    expect(a.asterisk.device('Custom:b')).toBe('INUSE')
    await until(() => a.asterisk.device('Custom:b') === 'UNKNOWN')
  })
})

describe.concurrent('a device with the "latest" reducer', () => {
  test('has its newest state on all servers, across restarts', async (t) => {
    const [a, b, c] = await startServers(t, 3)
    const allServersShow = (state: string): boolean =>
      [a, b, c].every(({ asterisk }) => asterisk.device('Custom:night') === state)
    a.asterisk.set('Custom:night', 'INUSE')
    await until(() => allServersShow('INUSE'))
    await sleep(1000)
    b.asterisk.set('Custom:night', 'NOT_INUSE')
    await until(() => allServersShow('NOT_INUSE'))
    // Restart the first Asterisk with the old state still in its database.
    a.asterisk.kill()
    a.asterisk.ownStates.set('Custom:night', 'INUSE')
    await a.asterisk.start()
    await until(() => allServersShow('NOT_INUSE'))
    await a.stopNode()
    await a.startNode()
    await expectThroughout(2000, () => allServersShow('NOT_INUSE'))
    a.asterisk.set('Custom:night', 'BUSY')
    await until(() => allServersShow('BUSY'))
    await expectThroughout(1500, () => allServersShow('BUSY'))
    // Replace the third server with a new one that has an empty data directory, and whose Asterisk
    // has a different state in its database.
    await c.stopNode()
    rmSync(c.directory, { recursive: true })
    c.asterisk.kill()
    c.asterisk.ownStates.set('Custom:night', 'INUSE')
    await c.asterisk.start()
    await c.startNode()
    await until(() => allServersShow('BUSY'))
  })

  test('keeps the state that a phone set when a server with an older state returns', async (t) => {
    const [a, b] = await startServers(t, 2)
    const allServersShow = (state: string): boolean =>
      [a, b].every(
        ({ asterisk, node }) =>
          asterisk.device('Custom:night') === state &&
          node.get('device_state', 'Custom:night') === state,
      )
    await b.node.set('device_state', 'Custom:night', 'INUSE')
    await until(() => allServersShow('INUSE'))
    await b.stopNode()
    a.asterisk.set('Custom:night', 'NOT_INUSE')
    await until(() => a.node.get('device_state', 'Custom:night') === 'NOT_INUSE')
    await a.stopNode()
    await a.startNode()
    await expectThroughout(1500, () => a.asterisk.device('Custom:night') === 'NOT_INUSE')
    await b.startNode()
    await until(() => allServersShow('NOT_INUSE'))
  })

  test('is not reverted by the stale Asterisk of a returning node', async (t) => {
    const [a, b] = await startServers(t, 2)
    const allServersShow = (state: string): boolean =>
      [a, b].every(({ asterisk }) => asterisk.device('Custom:night') === state)
    await a.node.set('device_state', 'Custom:night', 'INUSE')
    await until(() => allServersShow('INUSE'))
    b.asterisk.set('Custom:night', 'NOT_INUSE')
    await until(() => allServersShow('NOT_INUSE'))
    await a.stopNode()
    b.asterisk.set('Custom:night', 'INUSE')
    await until(() => b.node.get('device_state', 'Custom:night') === 'INUSE')
    await a.startNode()
    await expectThroughout(3000, () => b.asterisk.device('Custom:night') === 'INUSE')
    await until(() => allServersShow('INUSE'))
  })
})
