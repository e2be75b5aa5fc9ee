import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { cli, startNode } from '../../support/cli.ts'
import { Lan } from '../../support/lan.ts'
import { sizeAtLevel } from '../../support/level.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { sleep, until } from '../../support/wait.ts'
import { addRouter, WanLink } from '../../support/wan-link.ts'

const directory = makeTempDirectory()
const checkCount = Number(process.env['CHECKS'] ?? sizeAtLevel({ gate: 6, full: 21 }))

test('check passes on three daemons, one 40 ms away, that each make 30 changes a second', async (t) => {
  const { hosts } = new Lan(t, 3)
  const wanLink = await WanLink.open(t, addRouter(hosts), { roundTripMs: 40 })
  const directories = await Promise.all(
    [hosts[0]!, hosts[1]!, wanLink.host].map(async (host) => {
      const flags = ['--name', host, '--listen', '0.0.0.0:4001', '--peer', '10.77.0.1']
      const node = await startNode(join(directory, host), flags, undefined, host)
      t.onTestFinished(async () => void (await node.stop('SIGKILL')))
      return join(directory, host)
    }),
  )
  const check = (turn: number) =>
    cli(['check', '--others', '2', '--data-dir', directories[turn % 3]!])
  for (const turn of [0, 1, 2]) await until(async () => (await check(turn)).code === 0)

  let isBusy = true
  const writers = directories.map(async (dataDirectory, server) => {
    const client = new ApiClient(dataDirectory)
    for (let change = 0; isBusy; change += 1) {
      const state = change % 400 < 200 ? 'INUSE' : 'NOT_INUSE'
      await Promise.all([
        client.request('setDeviceState', {
          key: `PJSIP/${server}${change % 200}`,
          query: { deviceState: state },
        }),
        sleep(33),
      ])
    }
  })

  const results = []
  for (let turn = 0; turn < checkCount; turn += 1) results.push(await check(turn))
  isBusy = false
  await Promise.all(writers)

  expect(results.filter(({ code }) => code !== 0)).toEqual([])
})
