/** Tests the cluster key of nodes that were given none, on loopback. */
import fs, {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { createNode, type Node, type NodeOptions } from 'lampfield'
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { isUndated } from '../../../src/engine/model/timestamp.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const directory = makeTempDirectory()

afterEach(() => {
  vi.unstubAllEnvs()
})

/** Makes `home` the home directory, and returns the path of the key in it. */
function useHome(home = mkdtempSync(join(directory, 'home-'))): string {
  for (const name of ['HOME', 'USERPROFILE']) vi.stubEnv(name, home)
  return join(home, '.lampfield.key')
}

async function startNode(options: NodeOptions = {}): Promise<Node> {
  const node = createNode({ mdns: false, listen: ['127.0.0.1:0'], ...options })
  onTestFinished(() => node.stop())
  await node.start()
  return node
}

describe('the default key', () => {
  test('connects the nodes of one account, and a program that is given its text', async () => {
    const keyFile = useHome()
    const first = await startNode()
    await startNode({ peers: first.addresses() })
    await startNode({ peers: first.addresses(), clusterKey: readFileSync(keyFile, 'utf8') })

    await expect.poll(() => first.members()).toHaveLength(3)
    expect(readdirSync(join(keyFile, '..'))).toEqual(['.lampfield.key'])
  })

  test('differs between accounts', async () => {
    const keys = new Set<string>()
    for (let account = 0; account < 2; account += 1) {
      const keyFile = useHome()
      await startNode()
      keys.add(readFileSync(keyFile, 'utf8'))
    }
    expect(keys.size).toBe(2)
  })

  test.skipIf(process.platform === 'win32')('is private, and refused once it is not', async () => {
    const keyFile = useHome()
    await startNode()
    expect(statSync(keyFile).mode & 0o777).toBe(0o600)

    chmodSync(keyFile, 0o644)
    await expect(startNode()).rejects.toThrow(/ignores modes.*clusterKey.*chmod 600/)
  })

  test('is not replaced if it is damaged', async () => {
    const keyFile = useHome()
    writeFileSync(keyFile, 'abc', { mode: 0o600 })

    await expect(startNode()).rejects.toThrow('it is not a key file')
    expect(readFileSync(keyFile, 'utf8')).toBe('abc')
  })

  test.skipIf(process.platform === 'win32')('is not generated behind a broken link', async () => {
    symlinkSync('unmounted/key', useHome())

    await expect(startNode()).rejects.toThrow('a link to unmounted/key, which does not exist')
  })

  test('is in the data directory if there is no home, and stays there', async () => {
    const dataDirectory = join(directory, 'data')
    useHome(join(directory, 'nonexistent'))
    await expect(startNode()).rejects.toThrow(
      /ENOENT.*nonexistent.*give createNode a clusterKey or a dataDirectory/,
    )

    await (await startNode({ dataDirectory })).stop()
    expect(existsSync(join(dataDirectory, '.lampfield.key'))).toBe(true)

    const keyFileAtHome = useHome()
    await startNode({ dataDirectory })
    expect(existsSync(keyFileAtHome)).toBe(false)
  })

  test('is not replaced while its home is missing', async () => {
    const dataDirectory = join(directory, 'late-home')
    const keyFile = useHome()
    await (await startNode({ dataDirectory })).stop()

    useHome(join(directory, 'nonexistent'))
    await expect(startNode({ dataDirectory })).rejects.toMatchObject({
      code: 'data-directory-unusable',
      message: expect.stringContaining(`had its cluster key in ${keyFile}`),
    })
    expect(existsSync(join(dataDirectory, '.lampfield.key'))).toBe(false)

    copyFileSync(keyFile, join(dataDirectory, '.lampfield.key'))
    expect((await startNode({ dataDirectory })).status).toBe('running')
  })

  test('is generated again after it was deleted from the data directory', async () => {
    const dataDirectory = join(directory, 'deleted')
    useHome(join(directory, 'nonexistent'))
    await (await startNode({ dataDirectory })).stop()
    rmSync(join(dataDirectory, '.lampfield.key'))

    await startNode({ dataDirectory })
    expect(existsSync(join(dataDirectory, '.lampfield.key'))).toBe(true)
  })

  test.for([
    ['copied into its place', true],
    ['generated', false],
  ] as const)(
    'makes earlier values yield only if it was not generated: %s',
    async ([, isCopied]) => {
      const dataDirectory = mkdtempSync(join(directory, 'data-'))
      const keyFile = useHome()
      const before = await startNode({ dataDirectory })
      await before.set('mwi', '100@default', { newMessages: 1, oldMessages: 0 })
      await before.stop()

      if (isCopied) writeFileSync(keyFile, '1'.repeat(64))
      else rmSync(keyFile)
      const after = await startNode({ dataDirectory })

      expect(isUndated(after.explain('mwi', '100@default').entries[0]!.time)).toBe(isCopied)
    },
  )

  test('is reported if its file has several keys', async () => {
    writeFileSync(useHome(), `${'1'.repeat(64)}\n${'2'.repeat(64)}\n`, { mode: 0o600 })
    const node = await startNode()

    expect(node.conditions()).toContainEqual(expect.objectContaining({ kind: 'several-keys' }))
  })

  test('names the option clusterKey if the home has no hard links', async (t) => {
    t.onTestFinished(() => {
      vi.restoreAllMocks()
      syncBuiltinESMExports()
    })
    vi.spyOn(fs, 'linkSync').mockImplementation(() => {
      throw Object.assign(new Error('not permitted'), { code: 'EPERM', syscall: 'link' })
    })
    syncBuiltinESMExports()
    useHome()

    await expect(startNode()).rejects.toThrow(/hard link.*give createNode a clusterKey/)
  })

  test('is not generated for a node that was given a key, which must not be empty', async () => {
    const keyFile = useHome()
    await startNode({ clusterKey: new Uint8Array(32) })
    expect(existsSync(keyFile)).toBe(false)

    expect(() => createNode({ clusterKey: [] })).toThrow('every cluster has a key')
  })
})
