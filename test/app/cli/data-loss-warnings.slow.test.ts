/** Checks that a command tells the user when it loses data or deletes data on other servers. */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { ifNotFound } from '../../../src/app/api/client/fallbacks.ts'
import { createNode } from '../../../src/index.ts'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { bundle } from '../../support/bundle.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { cli, startNode, type DaemonProcess } from '../../support/cli.ts'

const directory = makeTempDirectory()
const dataDirectory = join(directory, 'data')
const client = new ApiClient(dataDirectory)
const runCli = (...words: readonly string[]) => cli([...words, '--data-dir', dataDirectory])
let node: DaemonProcess

beforeAll(async () => {
  const config = join(directory, 'lampfield.conf')
  writeFileSync(config, '[reducers]\nlatest = Custom:night\n')
  node = await startNode(dataDirectory, ['--config', config])
})
afterAll(() => node.stop())

describe('warnings of data loss', () => {
  test.runIf(hasPrerequisites('root', 'mount'))(
    'db export fails when the disk fills up partway through its output',
    async (t) => {
      await client.requestBulk('importValues', {
        query: {},
        body: {
          values: Array.from({ length: 3000 }, (_, index) => ({
            key: `book/${index}`,
            value: 'x'.repeat(20),
          })),
        },
      })
      const disk = join(directory, 'disk')
      mkdirSync(disk)
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=32k', 'tmpfs', disk])
      t.onTestFinished(() => void execFileSync('umount', [disk]))

      // `check` is used here only to wait until the node has joined the cluster.
      await cli(['check', '--data-dir', dataDirectory])
      const command = [
        process.execPath,
        await bundle('src/app/cli/main.ts'),
        'db',
        'export',
        '--data-dir',
        dataDirectory,
      ]
      const { status, stderr } = spawnSync('sh', ['-c', '"$@" >values.csv', 'sh', ...command], {
        cwd: disk,
        encoding: 'utf8',
      })
      expect(stderr).toBe('lampfield: the output cannot be written: the disk is full\n')
      expect(status).toBe(1)
    },
  )

  test('unset says when it deletes on all servers', async () => {
    for (const device of ['Custom:night', 'Custom:door']) await runCli('set', device, 'INUSE')
    await runCli('mwi', 'set', '100', '1')

    expect(await runCli('unset', 'Custom:door')).toEqual({ code: 0, out: '', err: '' })
    expect(await runCli('unset', 'Custom:night')).toEqual({
      code: 0,
      out: 'deleted Custom:night on all servers\n',
      err: '',
    })
    expect(await runCli('mwi', 'unset', '100')).toEqual({
      code: 0,
      out: 'deleted 100@default on all servers\n',
      err: '',
    })
  })

  test('forget lists the mailboxes that it deletes', async () => {
    const { addresses } = await client.request('getNode')
    const other = createNode({
      name: 'lyon',
      mdns: false,
      listen: ['127.0.0.1:0'],
      peers: addresses,
    })
    await other.start()
    await other.set('mwi', '200@default', { newMessages: 1, oldMessages: 0 })
    await expect
      .poll(() => client.request('getMailbox', { key: '200@default' }).catch(ifNotFound(undefined)))
      .toBeDefined()
    await other.stop()

    expect(await runCli('forget', 'lyon')).toEqual({
      code: 0,
      out: 'deleted its mailboxes on all servers: 200@default\n',
      err: '',
    })
  })

  test.each([
    ['unset', /deleted on all servers/],
    ['mwi unset', /Deletes .* on all servers/],
    ['forget', /deletes the message counts/],
  ])('the help of %s says what it deletes', async (command, words) => {
    const { out } = await cli([...command.split(' '), '--help'])
    expect(out.replaceAll(/\s+/g, ' ')).toMatch(words)
  })
})
