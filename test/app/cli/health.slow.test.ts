/**
 * Tests what `check`, `status` and the web UI report between healthy and broken: relayed or
 * restarting servers, pending conditions and maintenance tasks.
 */
import { mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { describe, expect, test, type TestContext } from 'vitest'
import { printSuccess } from '../../../src/app/setup/asterisk/dialog.ts'
import type { SetupPlan } from '../../../src/app/setup/asterisk/plan/plan.ts'
import { readClusterReport } from '../../../src/app/setup/asterisk/verify/cluster.ts'
import { silentLog } from '../../../src/engine/basics/log.ts'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { ApiServer } from '../../../src/app/api/server.ts'
import { createNode } from '../../../src/index.ts'
import type { Symptom } from '../../../src/engine/model/condition.ts'
import { cli, startNode, type CliResult } from '../../support/cli.ts'
import { freePort, makeTempDirectory } from '../../support/machine.ts'
import { NodeWithApi, skipSearchForServers } from '../../support/served-node.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'
import { until } from '../../support/wait.ts'

skipSearchForServers()

const directory = makeTempDirectory()

const ask = (dataDirectory: string, line: string): Promise<CliResult> =>
  cli([...line.split(' '), '--data-dir', dataDirectory])

describe('check', () => {
  test('counts a relayed server for --others while it is alive', async (t) => {
    const cluster = new FaithfulCluster({ seed: 1 })
    const [, branch, otherBranch] = await cluster.add(3)
    cluster.hub.cut('server2', 'server3')
    await cluster.pass(15_000)

    const dataDirectory = mkdtempSync(join(directory, 'branch-'))
    const server = new ApiServer(branch.node, {
      dataDirectory,
      version: '0.0.1',
      entriesMax: 250_000,
      log: silentLog,
      settings: () => [],
      hints: () => new Map(),
      logLevel: { level: 'info' },
    })
    await server.start(undefined)
    t.onTestFinished(() => server.stop())

    // The command runs in real time but the cluster runs in virtual time, so advance the cluster's
    // clock until the command finishes.
    const check = async (others: number): Promise<CliResult> => {
      const running = ask(dataDirectory, `check --others ${others}`)
      for (;;) {
        const result = await Promise.race([running, setTimeout(5)])
        if (result !== undefined) return result
        await cluster.pass(50)
      }
    }

    expect(await check(2)).toMatchObject({
      code: 0,
      out: expect.stringMatching(/\nno difference found, but server3 was not compared\n$/),
    })
    expect(await check(3)).toMatchObject({
      code: 1,
      out: expect.stringContaining(
        '3 other servers should agree, 1 did, and 1 behind a relay could not be compared',
      ),
    })

    otherBranch.kill({ power: true })
    await cluster.pass(15_000)
    expect(await check(2)).toMatchObject({
      code: 1,
      out: expect.stringContaining('2 other servers should agree, 1 did'),
    })
  })

  test('does not count a restarting server for --others', async () => {
    await using pbx2 = await NodeWithApi.start('pbx2')
    await using pbx1 = await NodeWithApi.start('pbx1', [pbx2])
    await pbx1.node.settled()
    await pbx1.node.stop({ returnMs: 60_000 })
    await until(() =>
      pbx2.node.members().every(({ name, connected }) => name !== 'pbx1' || !connected),
    )

    expect(await ask(pbx2.directory, 'check --others 1')).toMatchObject({
      code: 1,
      out: expect.stringMatching(/restarting as planned[^]*1 other servers should agree, 0 did/),
    })
  })

  test('does not say "no other server is known" when a server has left', async () => {
    await using pbx2 = await NodeWithApi.start('pbx2')
    await using pbx1 = await NodeWithApi.start('pbx1', [pbx2])
    await pbx1.node.settled()
    await pbx1.node.stop()

    await expect
      .poll(() => ask(pbx2.directory, 'check'))
      .toMatchObject({
        code: 0,
        out: expect.stringMatching(/^note: pbx1 has left .*\nno other server is running\n$/),
      })
  })

  test('does not say "no other server is known" when a server is unreachable', async () => {
    await using served = await NodeWithApi.start('pbx1')
    served.node.internals.monitorPlugins.rules.add(() => [
      { kind: 'alone', message: 'pbx2 is blocked.' },
    ])

    expect((await ask(served.directory, 'check')).out).toMatch(/no other server can be reached\n$/)
  })
})

describe('the severity of a condition', () => {
  const pending: Symptom = {
    kind: 'asterisk',
    severity: 'pending',
    message: 'It boots.',
    remedy: '',
  }
  const maintenance: Symptom = { kind: 'setup', message: 'It is old.', remedy: '' }
  const alarm: Symptom = { kind: 'http', message: 'It is broken.', remedy: '' }

  async function nodeWith(...symptoms: Symptom[]): Promise<NodeWithApi> {
    const served = await NodeWithApi.start('pbx1')
    await served.node.settled()
    served.node.internals.monitorPlugins.rules.add(() => symptoms)
    return served
  }

  test.for([
    [[pending], 'pending: It boots.\nno alarms, 1 pending'],
    [[maintenance], 'maintenance: It is old.\nno alarms, 1 maintenance task'],
    [[alarm, pending], 'alarm: It is broken.\npending: It boots.\n1 alarm, 1 pending'],
  ] as const)('is printed by status, which exits with 1 (%#)', async ([symptoms, lines]) => {
    await using served = await nodeWith(...symptoms)

    const { code, out } = await ask(served.directory, 'status')
    expect(out.split('\n\n')[1]).toBe(`${lines}\n`)
    expect(code).toBe(1)
  })

  test('is printed by check for maintenance, which does not fail it', async () => {
    await using served = await nodeWith(maintenance)

    expect(await ask(served.directory, 'check')).toMatchObject({
      code: 0,
      out: expect.stringMatching(/^maintenance: It is old\.\nno other server is known\n$/m),
    })
  })

  test('is printed by check and at the end of the setup', async () => {
    await using served = await nodeWith(pending, alarm)
    const lines = 'pending: It boots.\nalarm: It is broken.\n'

    expect(await ask(served.directory, 'check')).toMatchObject({
      code: 1,
      out: expect.stringContaining(lines),
    })

    const output = new PassThrough()
    const plan = { pbx: {}, findings: { notes: [] } } as unknown as SetupPlan
    printSuccess(output, plan, await readClusterReport(served.client))
    expect(await text(output.end())).toContain(lines)
  })

  test('is shown by the banners of the web UI', async () => {
    await using served = await nodeWith(pending, alarm)
    const { Banners } = await import(
      join(import.meta.dirname, '../../../src/app/web-ui/banners.tsx')
    )
    const textOf = (part: any): string => {
      if (Array.isArray(part)) return part.map(textOf).join('')
      return part?.props === undefined ? String(part || '') : textOf(part.props.children)
    }

    const banners = textOf(Banners({ live: { node: await served.client.request('getNode') } }))
    expect(banners).toContain('Pending It boots.')
    expect(banners).toContain('Alarm It is broken.')
  })
})

describe('a reload that changes a setting which needs a restart', () => {
  async function startDaemon(t: TestContext, settings: string) {
    const home = mkdtempSync(join(directory, 'daemon-'))
    const data = join(home, 'data')
    const file = join(home, 'lampfield.conf')
    writeFileSync(file, settings)
    const daemon = await startNode(data, ['--config', file, '--name', 'pbx1'])
    t.onTestFinished(async () => void (await daemon.stop('SIGKILL')))

    const reloadCount = (): number => daemon.log().split('configuration was reloaded').length
    const reload = async (text: string): Promise<void> => {
      const before = reloadCount()
      writeFileSync(file, text)
      daemon.process.kill('SIGHUP')
      await until(() => reloadCount() > before)
    }
    return { data, reload, status: async () => (await ask(data, 'status')).out }
  }

  test('is noted by status until the change is reverted', async (t) => {
    const secret = join(directory, 'password')
    writeFileSync(secret, 'first\n', { mode: 0o600 })
    const settings = `[asterisk]\npassword_file = ${secret}\n[general]\n`
    const { data, reload, status } = await startDaemon(t, settings)

    await reload(`${settings}heartbeat_ms = 500\nlog_level = debug`)
    await reload(`${settings}heartbeat_ms = 500`)
    expect(await status()).toMatch(/\nnote: A restart is pending.* heartbeat_ms\. Run /)
    await expect.poll(() => ask(data, 'status')).toMatchObject({ code: 0 })

    writeFileSync(secret, 'second\n')
    await reload(settings)
    expect(await status()).toMatch(/\nnote: A restart is pending.* asterisk\.password_file\. Run /)

    writeFileSync(secret, 'first\n')
    await reload(settings)
    expect(await status()).not.toContain('restart')
  })

  test('does not change what the node advertises', async (t) => {
    const ports = `sip_listen = ${await freePort()}\nasterisk = ${await freePort()}`
    const settings = `[asterisk]\nmode = bridge\n${ports}\n`
    const { data, reload } = await startDaemon(t, settings)
    const { addresses } = await new ApiClient(data).request('getNode')
    const other = createNode({ mdns: false, listen: ['127.0.0.1:0'], peers: addresses })
    await other.start()
    t.onTestFinished(() => other.stop())

    await reload(`${settings}follow = dnd\n[general]\npage_url = http://pbx1.example.com/`)

    const facts = () => other.members().find(({ name }) => name === 'pbx1')?.facts
    await expect.poll(facts).toMatchObject({ page: 'http://pbx1.example.com/' })
    expect(facts()).not.toHaveProperty('follow')
  })
})
