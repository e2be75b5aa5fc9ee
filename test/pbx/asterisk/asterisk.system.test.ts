/**
 * Tests the behaviour that phone users rely on, with three real Asterisk servers.
 *
 * The table lists the state that Asterisk shows for a device, and whether a queue rings a member in
 * that state:
 *
 * | local state | another server reports | Asterisk shows | the queue rings |
 * | ----------- | ---------------------- | -------------- | --------------- |
 * | none        | NOT_INUSE              | NOT_INUSE      | yes             |
 * | none        | INUSE                  | INUSE          | no              |
 * | none        | INVALID                | INVALID        | no              |
 * | none        | nothing any more       | UNKNOWN        | yes             |
 * | NOT_INUSE   | INUSE                  | INUSE          | no              |
 * | NOT_INUSE   | INVALID, or nothing    | NOT_INUSE      | yes             |
 */
import { beforeAll, describe, expect, test } from 'vitest'
import { sizeAtLevel } from '../../support/level.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { toTuple } from '../../support/tuple.ts'
import { sleep, until } from '../../support/wait.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import { notifyMailboxCommand, plainAsterisk } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxServer } from '../../support/pbx/server.ts'

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap'))('three servers with Asterisk', () => {
  const lifetime = fileLifetime()
  let a: PbxServer
  let b: PbxServer
  let c: PbxServer

  const allShow = async (device: string, state: string, servers = [a, b, c]): Promise<boolean> =>
    (await Promise.all(servers.map((server) => server.device(device)))).every(
      (each) => each === state,
    )
  const untilAllShow = (device: string, state: string, servers?: PbxServer[]): Promise<void> =>
    until(() => allShow(device, state, servers))
  const untilAllAgree = (): Promise<void> =>
    until(async () => (await a.run('lampfield check --others 2 || true')).includes('all agree'))

  /**
   * Places a call to a queue on the given server, and returns the names of the agents that ring.
   */
  const ringingAgents = async ({ manager }: PbxServer, queue: string): Promise<string[]> => {
    const firstEventIndex = manager.events.length
    const called = (): string[] =>
      manager.events
        .slice(firstEventIndex)
        .flatMap((event) => (event['Event'] === 'AgentCalled' ? [event['MemberName']!] : []))
    await manager.action('Originate', {
      Channel: 'Local/caller@callers',
      Application: 'Queue',
      Data: queue,
      Async: 'true',
    })
    await until(() => called().length > 0)
    await sleep(500)
    await manager.command('channel request hangup all')
    return called().sort()
  }

  beforeAll(async () => {
    ;[a, b, c] = toTuple(
      3,
      await startPbxServers(lifetime, [plainAsterisk, plainAsterisk, plainAsterisk]),
    )
    // Set up two servers at once, because one alone would wait 15 s for another.
    const setUp = async (server: PbxServer): Promise<void> =>
      expect(await server.run('lampfield asterisk setup --yes')).toContain('Asterisk is connected')
    await Promise.all([a, b].map(setUp))
    await setUp(c)
    await untilAllAgree()
  })

  test('a device state replicates from any server to all others', async () => {
    await a.console('devstate change Custom:lamp INUSE')
    await untilAllShow('Custom:lamp', 'INUSE')
    await b.console('devstate change Custom:lamp RINGING')
    await untilAllShow('Custom:lamp', 'RINGINUSE')
    expect(
      await c.manager.action('ExtensionState', { Exten: 'lamp', Context: 'default' }),
    ).toMatchObject({ StatusText: 'InUse&Ringing' })
  })

  test('a queue skips an agent who is busy on another server, until that server is gone', async () => {
    await b.console('devstate change Custom:ann NOT_INUSE')
    await untilAllShow('Custom:ann', 'NOT_INUSE')
    expect(await ringingAgents(a, 'first')).toEqual(['Ann', 'Bob'])
    await b.console('devstate change Custom:ann INUSE')
    await untilAllShow('Custom:ann', 'INUSE')
    expect(await ringingAgents(a, 'second')).toEqual(['Bob'])
    await b.run('systemctl stop lampfield')
    await untilAllShow('Custom:ann', 'UNKNOWN', [a, c])
    expect(await ringingAgents(a, 'third')).toEqual(['Ann', 'Bob'])
    await b.run('systemctl start lampfield')
    await untilAllShow('Custom:ann', 'INUSE')
  })

  test('a waiting caller shows only on the server of her queue', async () => {
    const caller = { Channel: 'Local/caller@callers', Application: 'Queue', Data: 'first' }
    await a.manager.action('Originate', { ...caller, Async: 'true' })
    await untilAllShow('Queue:first', 'RINGING', [a])
    // Once this later change has arrived, so would the caller.
    await a.console('devstate change Custom:later INUSE')
    await untilAllShow('Custom:later', 'INUSE')

    expect(await b.device('Queue:first')).not.toBe('RINGING')
    await a.console('channel request hangup all')
  })

  test("a member's pause shows on all servers, although each has the queue", async () => {
    const member = 'Local/ann-first@phones/n'
    await a.console(`queue pause member ${member} queue first`)
    await untilAllShow(`Queue:first_pause_${member}`, 'INUSE')
    await a.console(`queue unpause member ${member} queue first`)
    await untilAllShow(`Queue:first_pause_${member}`, 'NOT_INUSE')
  })

  test('a state set through the CLI overrides the state from the local Asterisk', async () => {
    await c.run('lampfield set Custom:door INUSE')
    await untilAllShow('Custom:door', 'INUSE')
    await c.run('lampfield unset Custom:door')
    await untilAllShow('Custom:door', 'UNKNOWN')
    await a.console('devstate change Custom:gate INUSE')
    await untilAllShow('Custom:gate', 'INUSE')
    await a.run('lampfield set Custom:gate RINGING')
    await untilAllShow('Custom:gate', 'RINGING')
    await a.console('devstate change Custom:gate NOT_INUSE')
    await untilAllShow('Custom:gate', 'NOT_INUSE')
  })

  test('the MWI lamp follows a mailbox on all servers', async () => {
    await a.run(notifyMailboxCommand(1, 0))
    await untilAllShow('MWI:100@default', 'INUSE')
    expect(await c.run('lampfield mwi get 100@default')).toContain('1')
    await c.run('lampfield mwi set 100@default 0 0')
    await untilAllShow('MWI:100@default', 'NOT_INUSE')
  })

  test('device states survive a frozen Asterisk, but not a crashed one', async () => {
    await a.console('devstate change Custom:busy INUSE')
    await untilAllShow('Custom:busy', 'INUSE')
    const changes = await b.manager.watch('Custom:busy', 'INUSE')
    await a.run('kill -STOP $(cat /run/asterisk/asterisk.pid)')
    await sleep(6000)
    await a.run('kill -CONT $(cat /run/asterisk/asterisk.pid)')
    await sleep(1000)
    expect(changes()).toEqual([])
    await a.killAsterisk()
    await untilAllShow('Custom:busy', 'UNKNOWN', [b, c])
    await a.startAsterisk()
    await untilAllShow('Custom:busy', 'INUSE')
    await untilAllShow('Custom:lamp', 'RINGINUSE')
  })

  test('a planned restart changes no lamp, however slow the machine is', async (t) => {
    const delayS = sizeAtLevel({ gate: 0, full: 6 })
    await a.run(`sed -i '1a [ "$1" = start ] && sleep ${delayS}' /usr/local/bin/lampfield`)
    t.onTestFinished(async () => void (await a.run('sed -i 2d /usr/local/bin/lampfield')))
    const restart = async (): Promise<void> => {
      const startMs = performance.now()
      await a.run('systemctl restart lampfield')
      await untilAllAgree()
      // Confirm that the restart took longer than peers would wait for a fast machine.
      expect(performance.now() - startMs).toBeGreaterThan(1000 * delayS)
    }
    await a.console('devstate change Custom:restart INUSE')
    // Restart once beforehand, so that the daemon learns how long a restart takes on this machine.
    if (delayS > 0) await restart()
    await untilAllShow('Custom:restart', 'INUSE')
    const changes = await Promise.all(
      [a, b, c].map(({ manager }) => manager.watch('Custom:restart', 'INUSE')),
    )
    await restart()
    // Wait for more than 5 s, after which a restarted node withdraws from Asterisk any state that
    // it has not received again.
    await sleep(6000)
    expect(changes.map((each) => each())).toEqual([[], [], []])
  })

  test('a warm spare ignores a copy, and takes over when the main Asterisk dies', async () => {
    const mailboxOnB = (): Promise<string> => b.run('lampfield mwi get 100@default')
    await a.run(notifyMailboxCommand(0, 1))
    await expect.poll(mailboxOnB).toBe('0 new, 1 old')
    await c.run(`printf '[asterisk]\ncopy_of = ${a.name}\n' >>/etc/lampfield/lampfield.conf`)
    await c.run('systemctl restart lampfield')
    await until(async () => (await c.run('cat /var/log/lampfield')).includes('is a spare'))
    await until(async () => (await c.run('lampfield asterisk status || true')).includes('in step'))

    // The spare still shares other devices. Once this later change has arrived, so would the copy.
    await c.run(notifyMailboxCommand(3, 0))
    await c.console('devstate change Custom:copied INUSE')
    await untilAllShow('Custom:copied', 'INUSE')
    expect(await mailboxOnB()).toBe('0 new, 1 old')

    await a.killAsterisk()
    await until(async () => (await c.run('cat /var/log/lampfield')).includes('this server count'))
    await c.run(notifyMailboxCommand(4, 0))
    await untilAllShow('MWI:100@default', 'INUSE', [b, c])
    expect(await mailboxOnB()).toBe('4 new, 0 old')

    await a.startAsterisk()
    await untilAllShow('MWI:100@default', 'INUSE')
  })

  test("the state of the daemon's own SIP endpoint is not replicated", async () => {
    // Restart Asterisk, because it reports the state of all its endpoints at startup.
    await b.killAsterisk()
    await b.startAsterisk()
    await until(async () => (await b.run('lampfield devices')).includes('PJSIP/amail'))
    await sleep(1000)
    expect(await b.run('lampfield devices')).not.toContain('PJSIP/lampfield')
  })

  test('a missing entity ID is reported with its remedy', async () => {
    await c.run(
      "sed -i 's/^.options..*/&\\nentityid = 00:00:00:00:00:00/' /etc/asterisk/asterisk.conf",
    )
    await c.killAsterisk()
    await c.startAsterisk()
    await until(async () =>
      (await c.run('lampfield asterisk status || true')).includes('entityid ='),
    )
  })

  test('an --undo that fails withdraws no mailbox', async () => {
    await b.run('lampfield mwi set 301 1 0; mkdir /tmp/bin; ln -s /bin/false /tmp/bin/systemctl')

    const output = await b.run('PATH=/tmp/bin:$PATH lampfield asterisk setup --undo || true')

    expect(output).toContain('has restored all files')
    expect(await b.run('lampfield mwi get 301 || true')).toContain('1 new')
  })

  test('--undo withdraws only the mailboxes of this server', async () => {
    const messages = (mailbox: number): Promise<string> =>
      c.run(`lampfield mwi get ${mailbox} || true`)
    await a.run(notifyMailboxCommand(2, 0))
    await b.run('lampfield mwi set 300 1 0')
    await until(
      async () =>
        (await messages(100)).includes('2 new') && (await messages(300)).includes('1 new'),
    )
    await a.run('kill -9 $(cat /run/lampfield.pid)')
    await until(async () => (await b.run('lampfield members')).includes('dead'))
    expect(await b.run('lampfield asterisk setup --undo')).toContain('not connected any more')
    await until(async () => !(await messages(300)).includes('new'))
    expect(await messages(100)).toContain('2 new')
  })
})
