/** Commands that act on all keys must not act on only some of them. */
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, type TestContext } from 'vitest'
import { createNode } from '../../../src/index.ts'
import { cli, startNode } from '../../support/cli.ts'
import { makeDirectory } from '../../support/machine.ts'

const directory = makeDirectory()

/** Resolves as soon as the socket of a new daemon exists. */
async function startDaemon(t: TestContext, ...flags: string[]) {
  const data = mkdtempSync(join(directory, 'data-'))
  const daemon = await startNode(data, flags)
  t.onTestFinished(() => void daemon.process.kill('SIGKILL'))
  return (line: string, input?: string) => cli([...line.split(' '), '--data-dir', data], input)
}

describe('a node that is still joining', () => {
  test('exports, replaces and deletes all 50,000 values of the cluster', async (t) => {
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

    const run = await startDaemon(t, '--peer', other.addresses()[0]!)
    const [exported, deleted, replaced] = await Promise.all([
      run('db export cidname'),
      run('db deltree desk'),
      run('db import --replace - room', 'key,value\nroom/2,x\n'),
    ])
    expect(exported.out.match(/Ann/g)?.length).toBe(50_000)
    expect(deleted.out).toBe('deleted 2 values\n')
    expect(replaced.out).toContain('deleted 1 value\n')
  })

  test('can be backed up if no other server exists', async (t) => {
    const run = await startDaemon(t)
    await run('db put desk 1 5001')
    expect(await run('db export')).toMatchObject({ code: 0, out: expect.stringContaining('5001') })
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
