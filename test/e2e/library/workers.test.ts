/** Tests applications whose workers share their listening sockets, as in pm2's cluster mode. */
import { execFileSync, spawn } from 'node:child_process'
import type { NodeOptions } from 'lampfield'
import { describe, expect, test, type TestContext } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { createHosts, ip } from '../../support/lan.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { hasJoined, NodeProcess } from '../../support/servers.ts'

const program = await bundle('test/support/worker-application.ts')

function startApplication(t: TestContext, host: string, options: NodeOptions) {
  const command = [process.execPath, program, JSON.stringify(options)]
  const primary = spawn('ip', ['netns', 'exec', host, ...command], {
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  })
  t.onTestFinished(() => void primary.kill('SIGKILL'))

  const application = { primary, sums: [] as number[], exitCodes: [] as number[] }
  primary.on('message', (message: number[] | number) => {
    if (Array.isArray(message)) application.sums = message
    else application.exitCodes.push(message)
  })
  return application
}

describe.runIf(hasPrerequisites('root', 'ip', 'nft'))('the workers of node:cluster', () => {
  test.for<[string, NodeOptions]>([
    ['the default options', {}],
    ['port 0', { listen: ['0.0.0.0:0', '127.0.0.1:0'] }],
    ['one interface', { listen: ['10.77.0.1:4001'] }],
  ])('find each other with %s', async ([, options], t) => {
    const [host] = createHosts(t, 1)
    const application = startApplication(t, host, options)

    await expect.poll(() => application.sums).toEqual([30, 30, 30])
  })

  test('meet on a host with many addresses, and stop after they have disconnected', async (t) => {
    const [host] = createHosts(t, 1)
    for (let number = 11; number <= 16; number += 1) {
      ip(`-n ${host} address add 10.77.0.${number}/24 dev eth0`)
    }
    const application = startApplication(t, host, {})
    await expect.poll(() => application.sums).toEqual([30, 30, 30])

    application.primary.send('disconnect')

    await expect.poll(() => application.exitCodes).toEqual([0, 0, 0])
  })

  test('are reached at their fixed port after a reload, if a firewall allows no other', async (t) => {
    const [host, otherHost] = createHosts(t, 2)
    const rules = `table inet wall { chain in { type filter hook input priority 0;
      iifname eth0 tcp dport != 4001 ct state new drop; }; }`
    execFileSync('ip', ['netns', 'exec', host, 'nft', rules])
    const options = { listen: ['0.0.0.0:4001'], peers: ['10.77.0.1:4001'] }
    const application = startApplication(t, host, options)
    await expect.poll(() => application.sums).toEqual([30, 30, 30])

    application.primary.send('reload')
    await expect.poll(() => application.exitCodes).toEqual([0, 0, 0])
    await expect.poll(() => application.sums).toEqual([30, 30, 30])

    const server = await NodeProcess.start(t, { host: otherHost, ...options })
    await expect.poll(() => server.run(hasJoined, 4)).toBe(true)
  })
})
