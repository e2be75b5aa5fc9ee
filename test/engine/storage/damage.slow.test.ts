/**
 * Tests damage to a real LevelDB store. A damaged record is skipped, with an alarm. The remedy for
 * `store-damaged` discards the store's data, so other failures to open the store must not use that
 * code.
 */
import {
  cpSync,
  readFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { ClassicLevel } from 'classic-level'
import { createNode, type Node } from 'lampfield'
import { seededRandom } from '../../../src/testing/virtual-clock.ts'
import { describe, expect, test } from 'vitest'
import { sizeAtLevel } from '../../support/level.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { libraryOf, supportedReleases } from '../../support/releases.ts'

const directory = makeTempDirectory()

const findStoreFile = (store: string, name: RegExp): string =>
  join(
    store,
    readdirSync(store).find((file) => name.test(file))!,
  )

function replaceFile(file: string, make: (file: string) => void): void {
  rmSync(file)
  make(file)
}

async function writeMalformedRecord(store: string): Promise<void> {
  const level = new ClassicLevel(store)
  await level.put('entity', '{')
  await level.close()
}

const cases: [name: string, code: string, change: (store: string) => unknown][] = [
  [
    'a manifest that is missing',
    'store-damaged',
    (store) => rmSync(findStoreFile(store, /^MANIFEST/)),
  ],
  [
    'a manifest that is overwritten',
    'store-damaged',
    (store) => writeFileSync(findStoreFile(store, /^MANIFEST/), 'x'.repeat(100)),
  ],
  ['a table that is missing', 'store-damaged', (store) => rmSync(findStoreFile(store, /\.ldb$/))],
  [
    'a table that is truncated',
    'store-damaged',
    (store) => writeFileSync(findStoreFile(store, /\.ldb$/), 'x'),
  ],
  [
    'a FORMAT file that is truncated',
    'store-damaged',
    (store) => writeFileSync(join(store, 'FORMAT'), '{'),
  ],
  [
    'a lock file that is a directory',
    'data-directory-unusable',
    (store) => replaceFile(join(store, 'LOCK'), mkdirSync),
  ],
  [
    'a lock file that links to itself',
    'data-directory-unusable',
    (store) => replaceFile(join(store, 'LOCK'), (file) => symlinkSync(file, file)),
  ],
]

const createNodeIn = (dataDirectory: string, options = {}, create = createNode): Node =>
  create({
    dataDirectory,
    mdns: false,
    listen: ['127.0.0.1:0'],
    channels: ['shared_db'],
    ...options,
  })

async function damageAlarmsOf(node: Node): Promise<string[]> {
  const { alarms } = await node.check({ signal: AbortSignal.timeout(60_000) })
  return alarms.filter((alarm) => alarm.includes('damaged'))
}

/**
 * Creates a data directory that holds the values in a LevelDB table file (.ldb), and returns its
 * path.
 */
async function createDataDirectoryWith(values: Record<string, string>): Promise<string> {
  const dataDirectory = mkdtempSync(join(directory, 'data-'))
  const node = createNodeIn(dataDirectory)
  await node.start()
  await Promise.all(Object.entries(values).map(([key, value]) => node.set('shared_db', key, value)))
  await node.stop()
  return dataDirectory
}

/** Returns a copy of a running node's data directory, whose write-ahead log has records. */
async function copyWhileRunning(dataDirectory: string): Promise<string> {
  const copy = mkdtempSync(join(directory, 'crashed-'))
  await using node = createNodeIn(dataDirectory)
  await node.start()
  cpSync(join(dataDirectory, 'store'), join(copy, 'store'), { recursive: true })
  return copy
}

const valuesOf = (node: Node): Record<string, string> =>
  Object.fromEntries(node.list('shared_db').map(({ key, value }) => [key, value]))

const phoneNumbers = Object.fromEntries(
  Array.from({ length: 40 }, (_, index) => [`desk/${index}`, `0171555${1000 + 37 * index}`]),
)

const seed = Number(process.env['SEED'] ?? 1)

describe('a damaged store', () => {
  test.for(cases)('reports %s as %s', async ([, code, change]) => {
    const dataDirectory = mkdtempSync(join(directory, 'data-'))
    await using node = createNode({ dataDirectory, mdns: false, listen: ['127.0.0.1:0'] })
    await node.start()
    await node.stop()
    await change(join(dataDirectory, 'store'))
    await expect(node.start()).rejects.toMatchObject({ code })
  })

  test('skips a record that is not JSON, with an alarm', async () => {
    const dataDirectory = await createDataDirectoryWith(phoneNumbers)
    await writeMalformedRecord(join(dataDirectory, 'store'))

    await using node = createNodeIn(dataDirectory)
    await node.start()
    expect(valuesOf(node)).toEqual(phoneNumbers)
    expect(await damageAlarmsOf(node)).toEqual([
      expect.stringContaining('skipped 1 of them ("entity")'),
    ])
  })

  test('ensures that a changed bit does not reach a healthy server (invariant 17)', async () => {
    const dataDirectory = mkdtempSync(join(directory, 'data-'))
    await using healthy = createNodeIn(mkdtempSync(join(directory, 'data-')))
    await healthy.start()
    await using damaged = createNodeIn(dataDirectory, { peers: healthy.addresses() })
    await damaged.start()
    await damaged.set('shared_db', 'desk/1', '01715550123')
    await healthy.until(() => healthy.get('shared_db', 'desk/1'))
    await damaged.stop()

    // Open and close the store, which makes LevelDB move its write-ahead log into a table file.
    const store = join(dataDirectory, 'store')
    const level = new ClassicLevel(store, { compression: false })
    await level.open()
    await level.close()
    const table = findStoreFile(store, /\.ldb$/)
    const text = readFileSync(table, 'latin1')
    expect(text).toContain('01715550123')
    writeFileSync(table, text.replaceAll('01715550123', '01715550127'), 'latin1')

    await damaged.start()
    await damaged.settled()
    expect(healthy.get('shared_db', 'desk/1')).toBe('01715550123')
    expect(damaged.get('shared_db', 'desk/1')).toBe('01715550123')
    expect(await damageAlarmsOf(damaged)).toEqual([expect.stringContaining('desk/1')])
  })

  test(`has the right values or reports damage, whichever bit changed (invariant 17, SEED=${seed})`, async () => {
    const original = await copyWhileRunning(await createDataDirectoryWith(phoneNumbers))
    const random = seededRandom(seed)
    const outcomes = { right: 0, reported: 0, refused: 0 }

    const roundCount = sizeAtLevel({ gate: 48, full: 120 })
    for (let round = 0; round < roundCount; round += 1) {
      const dataDirectory = mkdtempSync(join(directory, 'bit-'))
      cpSync(original, dataDirectory, { recursive: true })
      const file = findStoreFile(
        join(dataDirectory, 'store'),
        [/\.ldb$/, /\.ldb$/, /\.log$/, /^MANIFEST/][round % 4]!,
      )
      const bytes = readFileSync(file)
      const bit = Math.floor(random() * bytes.length * 8)
      bytes[bit >> 3]! ^= 1 << (bit & 7)
      writeFileSync(file, bytes)

      const location = `bit ${bit} of ${file}`
      const alarms: string[] = []
      await using node = createNodeIn(dataDirectory)
      node.addEventListener('alarm', ({ detail }) => alarms.push(detail.kind))
      const startError = await node.start().catch((error: unknown) => error)
      if (startError !== undefined) {
        expect(startError, location).toMatchObject({ code: 'store-damaged' })
        outcomes.refused += 1
      } else if (alarms.includes('not-kept')) {
        expect(phoneNumbers, location).toMatchObject(valuesOf(node))
        outcomes.reported += 1
      } else {
        expect(valuesOf(node), location).toEqual(phoneNumbers)
        outcomes.right += 1
      }
    }
    expect(outcomes.reported).toBeGreaterThan(roundCount / 12)
  })
})

describe('a store with checksums', () => {
  test.for(supportedReleases)('survives a downgrade to %s and back', async (release) => {
    const dataDirectory = await createDataDirectoryWith(phoneNumbers)
    const earlier = createNodeIn(dataDirectory, {}, await libraryOf(release))
    await earlier.start()
    expect(valuesOf(earlier)).toEqual(phoneNumbers)
    await earlier.set('shared_db', 'desk/1', 'changed')
    await earlier.stop()

    await using node = createNodeIn(dataDirectory)
    await node.start()
    expect(valuesOf(node)).toEqual({ ...phoneNumbers, 'desk/1': 'changed' })
    expect(await damageAlarmsOf(node)).toEqual([])
  })
})
