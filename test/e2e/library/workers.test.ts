/** Tests applications whose workers share their listening sockets, as in pm2's cluster mode. */
import { execFileSync, spawn } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeOptions } from 'lampfield'
import { describe, expect, test, type TestContext } from 'vitest'
import { bundle } from '../../support/bundle.ts'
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
    expect(application.stderr).toBe('')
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

  test('warn once and keep running, if another host keeps them from disconnecting', async (t) => {
    const [host, otherHost] = createHosts(t, 2)
    const application = startApplication(t, host, { workerCount: 1, maxIntervalMs: 1000 })
    await expect.poll(() => application.sums).toEqual([10])
    // This server does not use mDNS, so the worker cannot dial it first.
    const server = await NodeProcess.start(t, { host: otherHost, peers: ['10.77.0.1:4001'] })
    await server.until(hasJoined, 2)

    application.send('disconnectAll')

    await expect.poll(() => application.stderr).toContain('node.stop() before worker.disconnect()')
    // Leave time for a second warning, and for an mDNS query.
    await sleep(2000)
    expect(application.stderr.match(/Warning:/g)).toHaveLength(1)
    expect(application.exitCodes).toEqual([])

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
