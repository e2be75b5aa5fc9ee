/** Tests applications whose workers share their listening sockets, as in pm2's cluster mode. */
import { execFileSync, spawn } from 'node:child_process'
import type { NodeOptions } from 'lampfield'
import { describe, expect, test, type TestContext } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { createHosts } from '../../support/lan.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { hasJoined, NodeProcess } from '../../support/servers.ts'

const program = await bundle('test/support/worker-application.ts')

function startApplication(t: TestContext, host: string, options: NodeOptions) {
  const command = [process.execPath, program, JSON.stringify(options)]
  const primary = spawn('ip', ['netns', 'exec', host, ...command], {
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  })
  t.onTestFinished(() => void primary.kill('SIGKILL'))

  const application = {
    sums: [] as number[],
    isReloaded: false,
    reload: () => primary.send('reload'),
  }
  primary.on('message', (message: number[] | 'reloaded') => {
    if (message === 'reloaded') application.isReloaded = true
    else application.sums = message
  })
  return application
}

describe.runIf(hasPrerequisites('root', 'ip', 'nft'))('the workers of node:cluster', () => {
  test.for<[string, NodeOptions]>([
    ['the default options', {}],
    ['port 0', { listen: ['0.0.0.0:0'] }],
    ['one interface', { listen: ['10.77.0.1:4001'] }],
  ])('find each other with %s', async ([, options], t) => {
    const [host] = createHosts(t, 1)
    const application = startApplication(t, host, options)

    await expect.poll(() => application.sums).toEqual([30, 30, 30])
  })

  test('are reached at their fixed port after a reload, if a firewall allows no other', async (t) => {
    const [host, otherHost] = createHosts(t, 2)
    const rules = `table inet wall { chain in { type filter hook input priority 0;
      iifname eth0 tcp dport != 4001 ct state new drop; }; }`
    execFileSync('ip', ['netns', 'exec', host, 'nft', rules])
    const options = { listen: ['0.0.0.0:4001'], peers: ['10.77.0.1:4001'] }
    const application = startApplication(t, host, options)
    await expect.poll(() => application.sums).toEqual([30, 30, 30])

    application.reload()
    await expect.poll(() => application).toMatchObject({ isReloaded: true, sums: [30, 30, 30] })

    const server = await NodeProcess.start(t, { host: otherHost, ...options })
    await expect.poll(() => server.run(hasJoined, 4)).toBe(true)
  })
})
