/**
 * Checks that today's code writes the same format as the newest fixtures, so that every format that
 * users can have on disk has a fixture. It plays the history that those fixtures record, and so
 * sees only the kinds of record that this history writes.
 *
 * If you have changed a format on purpose:
 *
 * 1. Run `FIXTURE=5.0 npm test -- compat/formats`, with the number of the coming release. That
 *    writes today's files into this folder. Keep the folders whose format is new.
 * 2. Add a row to the table in `fixtures.ts`.
 * 3. Add a new data directory to the tests in `earlier-releases.test.ts`.
 */
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { VirtualServer } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { silentLog } from '../../src/engine/basics/log.ts'
import { openLevelStorage } from '../../src/engine/storage/level-storage.ts'
import { VirtualSite } from '../support/bridge/virtual-site.ts'
import { makeTempDirectory } from '../support/machine.ts'
import { startVirtualCluster } from '../support/virtual-cluster.ts'
import { fixtures, formatOfData, formatOfJournals } from './fixtures.ts'

const hourMs = 3_600_000
const channels = ['device_state', 'mwi', 'shared_db'] as const
const newest = fixtures.at(-1)!

const scratchDirectory = makeTempDirectory()
const newRelease = process.env['FIXTURE']
const outputDirectory = newRelease === undefined ? scratchDirectory : import.meta.dirname
const outputPath = (kind: string, suffix = ''): string =>
  join(outputDirectory, `${kind}-${newRelease ?? 'today'}${suffix}`)
const fixturePath = (name: string): string => join(import.meta.dirname, name)

/** Saves the records of a virtual server in a real data directory. */
async function saveDisk({ disk }: VirtualServer, directory: string): Promise<void> {
  const storage = await openLevelStorage(join(directory, 'store'), silentLog)
  await storage.read()
  await Promise.all([...disk].map(([name, value]) => storage.write(name, value)))
  await storage.close()
  // LevelDB's own log is no part of the data, and can name paths of this machine.
  rmSync(join(directory, 'store/LOG'))
}

/** Writes the data directories of two servers. The second stops before the first deletes two keys. */
async function writeData(directory: string, absentDirectory: string): Promise<void> {
  const options = {
    cluster: 'promises',
    clusterKey: '1'.repeat(64),
    channels,
    latestDevices: ['Custom:night*'],
  }
  const [cluster, own, absent] = await startVirtualCluster(2, options)
  const workday = { ttlMs: 8 * hourMs }

  await own.node.set('device_state', 'Custom:door', 'RINGING')
  await own.node.set('device_state', 'Custom:job', 'INUSE', workday)
  await own.node.set('mwi', '100@default', { newMessages: 2, oldMessages: 1 })
  await own.node.set('shared_db', 'desk/1', 'own ü')
  await own.node.set('shared_db', 'visitor/1', 'lobby', workday)
  await own.node.set('shared_db', 'gone/own', 'x')
  await absent.node.set('device_state', 'Custom:night', 'INUSE')
  await absent.node.set('mwi', '200@default', { newMessages: 3, oldMessages: 1 })
  await absent.node.set('shared_db', 'desk/2', 'retained', { ttlMs: 400 * 24 * hourMs })
  await absent.node.set('shared_db', 'visitor/2', 'garage', workday)
  await absent.node.set('shared_db', 'gone/retained', 'x')
  await cluster.pass(2000)
  await absent.stop()

  await own.node.unset('shared_db', 'gone/own')
  await own.node.unset('shared_db', 'gone/retained')
  await own.stop()

  await saveDisk(own, directory)
  await saveDisk(absent, absentDirectory)
}

/** Writes the journals of a bridge, after the history that `bridge-journals.test.ts` describes. */
async function writeJournals(directory: string): Promise<void> {
  const options = { channels, latestDevices: ['Custom:DAYNIGHT*'] }
  const [cluster, ...servers] = await startVirtualCluster(2, options)
  for (const server of servers) await server.stop()

  const local = new VirtualSite(servers[0], { follow: ['dnd'] })
  const remote = new VirtualSite(servers[1], { follow: ['dnd'] })
  for (const site of [local, remote]) {
    await site.asterisk.start()
    await site.startNode()
  }
  await cluster.pass(10_000)

  local.asterisk.set('PJSIP/100', 'INUSE')
  local.asterisk.setMailbox('100@default', 2)
  remote.asterisk.set('PJSIP/200', 'INUSE')
  remote.asterisk.setMailbox('200@default', 1)
  remote.asterisk.set('Custom:DAYNIGHT0', 'INUSE')
  remote.asterisk.setSwitch('dnd', '104', 'YES')
  await cluster.pass(1000)
  await local.stopNode({ returns: true })

  mkdirSync(directory, { recursive: true })
  for (const [name, content] of local.disk) writeFileSync(join(directory, name), content)
}

describe("today's files", () => {
  test('have the format of the newest data directories among the fixtures', async () => {
    await writeData(outputPath('data'), outputPath('data', '-absent'))

    for (const suffix of ['', '-absent']) {
      const fixture = fixturePath(`data-${newest.data}${suffix}`)
      expect(await formatOfData(outputPath('data', suffix), scratchDirectory)).toEqual(
        await formatOfData(fixture, scratchDirectory),
      )
    }
  })

  test('have the format of the newest journals among the fixtures', async () => {
    await writeJournals(outputPath('bridge'))

    const fixture = fixturePath(`bridge-${newest.bridge}`)
    expect(formatOfJournals(outputPath('bridge'))).toEqual(formatOfJournals(fixture))
  })
})

describe('the table of fixtures', () => {
  test('lists exactly the folders that exist', () => {
    const folders = readdirSync(import.meta.dirname).filter((name) =>
      /^(data|bridge)-\d/.test(name),
    )
    const listed = fixtures.flatMap(({ data, bridge }) =>
      bridge === undefined ? [`data-${data}`] : [`data-${data}`, `bridge-${bridge}`],
    )
    expect(new Set(folders.map((name) => name.replace('-absent', '')))).toEqual(new Set(listed))
  })
})
