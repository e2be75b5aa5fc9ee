/**
 * LevelDB trusts its tables, and some damage makes it abort the process. So a store with a damaged
 * table is first read by another process.
 */
import { execFile } from 'node:child_process'
import { cp, mkdtemp, readdir, readFile, realpath, rm } from 'node:fs/promises'
// Bundles often begin with an import of `createRequire`, with which a named one would collide.
import nodeModule from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { damaged } from './errors.ts'

/** A table is a row of blocks, each followed by its CRC-32C, and then a footer. */
const footerBytes = 48
const sumBytes = 4

const crcOfByte = Uint32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte
  for (let bit = 0; bit < 8; bit += 1) crc = (crc >>> 1) ^ ((crc & 1) === 1 ? 0x82f63b78 : 0)
  return crc
})

/** Reads and rewrites all tables. Its arguments are the path of `classic-level` and of a store. */
const trial = `
  const level = new (require(process.argv[1]).ClassicLevel)(process.argv[2])
  level.values().all().then(() => level.compactRange('', '\\uffff'))
`
const trialMaxMs = 60_000

/** Throws `store-damaged` if this process cannot safely open the store. */
export async function checkTables(directory: string): Promise<void> {
  const tables = (await readdir(directory)).filter((file) => file.endsWith('.ldb'))
  for (const table of tables) {
    // Another node can be using the store, and have removed the table.
    const bytes = await readFile(join(directory, table)).catch(() => undefined)
    if (bytes === undefined || hasSoundBlocks(bytes)) continue

    if (await isReadable(directory)) return
    throw damaged(directory, `its table ${table} cannot be read`)
  }
}

/** The end of a block is found by its checksum, so nothing else of the format must be known. */
function hasSoundBlocks(table: Buffer): boolean {
  const end = table.length - footerBytes
  let blockStart = 0
  let crc = ~0
  for (let at = 0; at + sumBytes < end;) {
    crc = (crc >>> 8) ^ crcOfByte[(crc ^ table[at]!) & 0xff]!
    at += 1

    // The last byte of a block is 0 or 1, and says whether it is compressed.
    if (table[at - 1]! > 1 || table.readInt32LE(at) !== masked(~crc)) continue
    at += sumBytes
    blockStart = at
    crc = ~0
  }
  return blockStart === end
}

/** LevelDB stores a checksum in this form. */
const masked = (crc: number): number => (((crc >>> 15) | (crc << 17)) + 0xa282ead8) | 0

async function isReadable(directory: string): Promise<boolean> {
  const copy = await mkdtemp(join(tmpdir(), 'lampfield-'))
  try {
    await cp(directory, copy, { recursive: true })
    const program = await realpath(process.argv[1] ?? '.')
    const library = nodeModule.createRequire(program).resolve('classic-level')
    await promisify(execFile)(process.execPath, ['-e', trial, library, copy], {
      timeout: trialMaxMs,
    })
    return true
  } catch {
    return false
  } finally {
    await rm(copy, { recursive: true, force: true })
  }
}
