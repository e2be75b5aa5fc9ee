/** Tests applications that run as workers of `node:cluster`, as in pm2's cluster mode. */
import { execFileSync, spawn } from 'node:child_process'
import type { NodeOptions } from 'lampfield'
import { describe, expect, test, type TestContext } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { fullTest } from '../../support/full-level.ts'
import { createHosts, ip } from '../../support/lan.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { hasJoined, NodeProcess } from '../../support/servers.ts'
import type { Command, Report, Settings } from '../../support/worker-application.ts'

const program = await bundle('test/support/worker-application.ts')

function startApplication(t: TestContext, host: string, settings: Settings = {}) {
  const commandLine = [process.execPath, program, JSON.stringify(settings)]
  const primary = spawn('ip', ['netns', 'exec', host, ...commandLine], {
    stdio: ['ignore', 'inherit', 'pipe', 'ipc'],
  })
  t.onTestFinished(() => void primary.kill('SIGKILL'))

  const report: Report = { sums: [], exitCodes: [] }
  const application = { ...report, stderr: '', send: (command: Command) => primary.send(command) }
  primary.on('message', (changes) => Object.assign(application, changes))
  primary.stderr!.setEncoding('utf8').on('data', (text: string) => (application.stderr += text))
  t.onTestFailed(() => void process.stderr.write(application.stderr))
  return application
}

/** All workers but one wait for a configured port. */
const otherWarnings = (stderr: string): string[] =>
  stderr.split('\n').filter((line) => !/^$|is waiting for \/ip|--trace-warnings/.test(line))

describe.runIf(hasPrerequisites('root', 'ip', 'ss', 'nft'))('the workers of node:cluster', () => {
  test.for<[string, NodeOptions]>([
    ['the default options', {}],
    ['port 0', { listen: ['0.0.0.0:0', '127.0.0.1:0'] }],
    ['one interface', { listen: ['10.77.0.1:4001'] }],
  ])('find each other with %s, and can be retired one at a time', async ([, options], t) => {
    const [host] = createHosts(t, 1)
    const application = startApplication(t, host, { options })

    await expect.poll(() => application.sums).toEqual([30, 30, 30])

    application.send('disconnectDialled')

    await expect.poll(() => application.exitCodes).toEqual([0])
    await expect.poll(() => application.sums).toEqual([20, 20])
    expect(otherWarnings(application.stderr)).toEqual([])
  })

  test('keep a lasting value through the reloads of pm2', async (t) => {
    const [host] = createHosts(t, 1)
    const application = startApplication(t, host, { workerCount: 1, countsStarts: true })
    await expect.poll(() => application.sums).toEqual([1])

    for (const starts of [2, 3]) {
      application.send('reloadAtFirstPort')
      await expect.poll(() => application.exitCodes).toHaveLength(starts - 1)
      await expect.poll(() => application.sums).toEqual([starts])
    }
    expect(application.stderr).toBe('')
  })

  test('say that they wait for a configured port, and take it once it is free', async (t) => {
    const [host, otherHost] = createHosts(t, 2)
    const options = { listen: ['0.0.0.0:4001'] }
    const holder = await NodeProcess.start(t, { host, cluster: 'other', ...options })
    const application = startApplication(t, host, { workerCount: 1, options })
    await expect.poll(() => application.stderr).toContain('waiting for /ip4/0.0.0.0/tcp/4001')

    await holder.run(({ node }) => node.stop())

    const server = await NodeProcess.start(t, { host: otherHost, peers: ['10.77.0.1:4001'] })
    await expect.poll(() => server.run(hasJoined, 2)).toBe(true)
  })

  test('meet on a host with many addresses, and stop after they have disconnected', async (t) => {
    const [host] = createHosts(t, 1)
    for (let number = 11; number <= 16; number += 1) {
      ip(`-n ${host} address add 10.77.0.${number}/24 dev eth0`)
    }
    const application = startApplication(t, host)
    await expect.poll(() => application.sums).toEqual([30, 30, 30])

    application.send('disconnectAll')

    await expect.poll(() => application.exitCodes).toEqual([0, 0, 0])
  })

  test('finish a download while they disconnect, although an mDNS query is due', async (t) => {
    const [host] = createHosts(t, 1)
    const application = startApplication(t, host, { workerCount: 1, maxIntervalMs: 1000 })
    await expect.poll(() => application.sums).toEqual([10])

    application.send('disconnectDuringDownload')

    await expect.poll(() => application.download).toBeDefined()
    expect(application.download).toBe('complete')
    await expect.poll(() => application.exitCodes).toEqual([0])
    expect(application.stderr).toBe('')
  })

  test('disconnect although another host is connected to them', async (t) => {
    const [host, otherHost] = createHosts(t, 2)
    const application = startApplication(t, host, { workerCount: 1 })
    await expect.poll(() => application.sums).toEqual([10])
    // This server does not use mDNS, so the worker cannot dial it first.
    const server = await NodeProcess.start(t, { host: otherHost, peers: ['10.77.0.1:4001'] })
    await server.until(hasJoined, 2)

    application.send('disconnectAll')

    await expect.poll(() => application.exitCodes).toEqual([0])
    expect(application.stderr).toBe('')
  })

  fullTest('warn if they keep their node running after a disconnect', async (t) => {
    const [host] = createHosts(t, 1)
    const application = startApplication(t, host, { workerCount: 1, ignoresDisconnect: true })
    await expect.poll(() => application.sums).toEqual([10])

    application.send('disconnectAll')
    await expect.poll(() => application.stderr).toContain('until it calls node.stop()')

    application.send('interruptAll')
    await expect.poll(() => application.exitCodes).toEqual([0])
  })

  test('are reached at their fixed port after a reload, if a firewall allows no other', async (t) => {
    const [host, otherHost] = createHosts(t, 2)
    const rules = `table inet wall { chain in { type filter hook input priority 0;
      iifname eth0 tcp dport != 4001 ct state new drop; }; }`
    execFileSync('ip', ['netns', 'exec', host, 'nft', rules])
    const options = { listen: ['0.0.0.0:4001'], peers: ['10.77.0.1:4001'] }
    const application = startApplication(t, host, { options })
    await expect.poll(() => application.sums).toEqual([30, 30, 30])

    application.send('reload')
    await expect.poll(() => application.exitCodes).toEqual([0, 0, 0])
    await expect.poll(() => application.sums).toEqual([30, 30, 30])

    const server = await NodeProcess.start(t, { host: otherHost, ...options })
    await expect.poll(() => server.run(hasJoined, 4)).toBe(true)
  })
})
