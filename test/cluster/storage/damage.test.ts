/** The remedy for a damaged store gives up its data, so nothing else is called damage. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ClassicLevel } from 'classic-level'
import { createNode } from 'lampfield'
import { expect, test } from 'vitest'
import { makeDirectory } from '../../machine.ts'

const directory = makeDirectory()

const fileOf = (store: string, name: RegExp): string =>
  join(
    store,
    readdirSync(store).find((file) => name.test(file))!,
  )

function replace(file: string, make: (file: string) => void): void {
  rmSync(file)
  make(file)
}

async function writeRaw(store: string): Promise<void> {
  const level = new ClassicLevel(store)
  await level.put('entity', '{')
  await level.close()
}

const cases: [name: string, code: string, change: (store: string) => unknown][] = [
  ['a manifest that is missing', 'store-damaged', (store) => rmSync(fileOf(store, /^MANIFEST/))],
  [
    'a manifest that is overwritten',
    'store-damaged',
    (store) => writeFileSync(fileOf(store, /^MANIFEST/), 'x'.repeat(100)),
  ],
  ['a table that is missing', 'store-damaged', (store) => rmSync(fileOf(store, /\.ldb$/))],
  [
    'a table that is cut off',
    'store-damaged',
    (store) => writeFileSync(fileOf(store, /\.ldb$/), 'x'),
  ],
  ['a value that is not JSON', 'store-damaged', writeRaw],
  [
    'a file FORMAT that is cut off',
    'store-damaged',
    (store) => writeFileSync(join(store, 'FORMAT'), '{'),
  ],
  [
    'a lock file that is a directory',
    'data-directory-unusable',
    (store) => replace(join(store, 'LOCK'), mkdirSync),
  ],
  [
    'a lock file that links to itself',
    'data-directory-unusable',
    (store) => replace(join(store, 'LOCK'), (file) => symlinkSync(file, file)),
  ],
]

test.for(cases)('%s is %s', async ([, code, change]) => {
  const dataDirectory = mkdtempSync(join(directory, 'data-'))
  await using node = createNode({ dataDirectory, mdns: false, listen: ['127.0.0.1:0'] })
  // The second start writes a table.
  for (let run = 0; run < 2; run += 1) await node.start().then(() => node.stop())
  await change(join(dataDirectory, 'store'))
  await expect(node.start()).rejects.toMatchObject({ code })
})
