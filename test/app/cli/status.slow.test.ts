import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { cli, startNode, type CliResult } from '../../support/cli.ts'
import { ownClusterName } from '../../support/cluster-name.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { example } from '../../support/manual-pages.ts'
import { NodeWithApi } from '../../support/served-node.ts'

const directory = makeTempDirectory()
const [, ...statusArgs] = example('troubleshooting.md', 'lampfield status').trim().split(' ')
const status = (dataDirectory: string): Promise<CliResult> =>
  cli([...statusArgs, '--data-dir', dataDirectory])

describe('status', () => {
  test('shows a healthy cluster, also as JSON from another machine', async () => {
    await using pbx1 = await NodeWithApi.start('pbx1')
    await using pbx2 = await NodeWithApi.start('pbx2', [pbx1])
    await pbx2.node.set('device_state', 'PJSIP/100', 'INUSE')
    await pbx2.node.set('device_state', 'PJSIP/101', 'INUSE')
    await pbx2.node.set('shared_db', 'desk/100', 'Ann')

    await expect
      .poll(async () => (await status(pbx1.directory)).out.split('\n'))
      .toEqual([
        expect.stringMatching(/^Node: +pbx1, Lampfield 0\.0\.1, up for \d/),
        `Cluster:     ${ownClusterName}, joined`,
        'Servers:     2 alive',
        'Asterisk:    not set up ("lampfield asterisk setup" connects it)',
        'Devices:     2',
        'Mailboxes:   0',
        'Values:      1',
        `Web UI:      ${pbx1.url} (the password is in ${pbx1.directory}/http.token)`,
        '',
        'no alarms',
        '',
      ])

    const { code, out } = await cli(['status', '--json', ...pbx1.remoteFlags])
    expect(code).toBe(0)
    expect(JSON.parse(out)).toMatchObject({ healthy: true, name: 'pbx1', devices: 2, alarms: [] })
  })

  test('reports a dead server, also after a restart, until it is forgotten', async (t) => {
    const start = async (name: string, ...flags: string[]) => {
      const node = await startNode(join(directory, name), ['--name', name, ...flags])
      t.onTestFinished(() => void node.process.kill('SIGKILL'))
      return node
    }
    const pbx1Directory = join(directory, 'pbx1')
    const pbx1 = await start('pbx1')
    const members = async () =>
      JSON.parse((await cli(['members', '--json', '--data-dir', pbx1Directory])).out)
    const [{ addresses }] = await members()
    const pbx2 = await start('pbx2', '--peer', addresses[0])
    await expect
      .poll(() => cli(['check', '--others', '1', '--data-dir', pbx1Directory]))
      .toMatchObject({ code: 0 })
    // Wait a few seconds, because pbx1 persists a new member only at its next heartbeat.
    await expect.poll(async () => (await members())[1].statusForMs).toBeGreaterThan(3000)
    const deadServerStatus = {
      code: 1,
      out: expect.stringMatching(
        /1 alive, 1 dead \(pbx2\)[^]*alarm: pbx2 .*"lampfield forget pbx2"/,
      ),
    }

    await pbx2.stop('SIGKILL')
    await expect.poll(() => status(pbx1Directory)).toMatchObject(deadServerStatus)

    await pbx1.stop()
    await start('pbx1')
    // The dead server is reported as pending, not as an alarm, until the restarted node has joined.
    expect(await status(pbx1Directory)).toMatchObject({
      code: 1,
      out: expect.stringMatching(/1 dead \(pbx2\)[^]*(pending|alarm): pbx2 .*forget pbx2"/),
    })
    await expect.poll(() => status(pbx1Directory)).toMatchObject(deadServerStatus)

    await cli(['forget', 'pbx2', '--data-dir', pbx1Directory])
    await expect.poll(() => status(pbx1Directory)).toMatchObject({ code: 0 })
  })

  test('says how to start a node if none runs', async () => {
    expect(await status(directory)).toEqual({
      code: 1,
      out: '',
      err: expect.stringMatching(/no node runs .*systemctl start lampfield.*lampfield start/),
    })
  })
})

describe('list', () => {
  test('is an alias for "mailboxes" and "db show"', async () => {
    await using served = await NodeWithApi.start('pbx1')
    await served.node.set('mwi', '100@default', { newMessages: 2, oldMessages: 1 })
    await served.node.set('shared_db', 'desk/100', 'Ann')

    expect((await cli(['mwi', 'list', ...served.remoteFlags])).out).toMatch(/100@default +2 +1/)
    expect((await cli(['db', 'list', 'desk', ...served.remoteFlags])).out).toMatch(/desk\/100 +Ann/)
  })
})
