/**
 * Checks that commands which act on all keys, such as export and deltree, never run against the
 * partial state of a node that is still joining.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, type TestContext } from 'vitest'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { createNode } from '../../../src/index.ts'
import { bundle } from '../../support/bundle.ts'
import { cli, startNode } from '../../support/cli.ts'
import { fullTest } from '../../support/full-level.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const directory = makeTempDirectory()

/**
 * Starts a daemon, and returns a function that runs CLI commands against it. Resolves as soon as
 * the control socket is up, so the node may not have joined yet.
 */
async function startDaemon(t: TestContext, ...flags: string[]) {
  const data = mkdtempSync(join(directory, 'data-'))
  const daemon = await startNode(data, flags)
  t.onTestFinished(() => void daemon.process.kill('SIGKILL'))
  return (commandLine: string, input?: string) =>
    cli([...commandLine.split(' '), '--data-dir', data], input)
}

describe('a node that is still joining', () => {
  fullTest('exports, replaces and deletes all 50,000 values of the cluster', async (t) => {
    await using other = createNode({
      mdns: false,
      listen: ['127.0.0.1:0'],
      channels: ['shared_db'],
    })
    await other.start()
    for (let number = 0; number < 50_000; number += 1) {
      await other.set('shared_db', `cidname/${number}`, 'Ann')
    }
    for (const key of ['desk/1', 'desk/2', 'room/1']) await other.set('shared_db', key, 'x')
    // Finish the work that these writes have queued. It could otherwise keep this node from
    // answering until the daemon has given up on it, and has joined alone.
    await other.settled()

    const run = await startDaemon(t, '--peer', other.addresses()[0]!)
    const [exported, deleted, replaced] = await Promise.all([
      run('db export cidname'),
      run('db deltree desk'),
      run('db import --replace - room', 'key,value\nroom/2,x\n'),
    ])
    expect(exported.out.match(/Ann/g)?.length, exported.err).toBe(50_000)
    expect(deleted.out).toBe('deleted 2 values\n')
    expect(replaced.out).toContain('deleted 1 value\n')
  })

  test('can be backed up if no other server exists', async (t) => {
    const run = await startDaemon(t)
    await run('db put desk 1 5001')
    expect(await run('db export')).toMatchObject({ code: 0, out: expect.stringContaining('5001') })
  })
})

describe('a node whose peer is frozen', () => {
  async function start(t: TestContext, data: string, ...flags: string[]) {
    const daemon = await startNode(data, flags)
    t.onTestFinished(() => void daemon.process.kill('SIGKILL'))
    const client = new ApiClient(data)
    return { ...daemon, client, address: (await client.request('getNode')).addresses[0]! }
  }

  test('says what a deletion waits for, and cancels it on Ctrl-C', async (t) => {
    const peer = await start(t, mkdtempSync(join(directory, 'peer-')))
    peer.process.kill('SIGSTOP')
    const data = mkdtempSync(join(directory, 'data-'))
    const { client } = await start(t, data, '--peer', peer.address)

    const args = [
      await bundle('src/app/cli/main.ts'),
      'db',
      'deltree',
      'cidname',
      '--data-dir',
      data,
    ]
    const deletion = spawn(process.execPath, args)
    expect(String(await once(deletion.stderr, 'data'))).toContain('waiting for a configured peer')
    deletion.kill('SIGINT')
    await once(deletion, 'exit')

    await client.requestBulk('importValues', {
      query: {},
      body: { values: [{ key: 'cidname/5551', value: 'Ann' }] },
    })
    peer.process.kill('SIGCONT')
    await expect.poll(() => client.request('check')).toMatchObject({ agreed: true })
    await client.requestBulk('deleteValues', { query: { family: 'desk' } })
    expect(await client.request('listValues', { query: {} })).toHaveLength(1)
  })

  fullTest('answers "db show" from its disk after a restart', async (t) => {
    const peer = await start(t, mkdtempSync(join(directory, 'peer-')))
    await peer.client.request('putValue', { key: 'desk/104', query: { value: '5001' } })
    const data = mkdtempSync(join(directory, 'data-'))
    const first = await start(t, data, '--peer', peer.address)
    await expect.poll(() => first.client.request('check')).toMatchObject({ agreed: true })
    await first.stop()

    peer.process.kill('SIGSTOP')
    await start(t, data, '--peer', peer.address)
    expect((await cli(['db', 'show', '--data-dir', data])).out).toMatch(/desk\/104 +5001/)
  })
})

describe('db import --replace', () => {
  test('refuses a row that has the family in another case', async (t) => {
    const run = await startDaemon(t)
    await run('db put cidname 5552 Ann')

    const file = 'family,key,value\ncidname,5551,Bob\nCidname,5552,Ann\n'
    const { err } = await run('db import --replace - cidname', file)
    expect(err).toContain('standard input:3: the key Cidname/5552 is not in the family cidname')
    expect((await run('db get cidname 5552')).out).toBe('Ann\n')
  })
})
