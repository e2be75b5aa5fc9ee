/**
 * LevelDB trusts its tables, and some damage makes it abort the process. So if a table has a wrong
 * checksum, another process first tries a copy of the store.
 */
import { execFile, type ExecFileException } from 'node:child_process'
import { cp, readdir, readFile, rm } from 'node:fs/promises'
// Bundles often begin with an import of `createRequire`, with which a named one would collide.
import nodeModule from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Log } from '../environment.ts'
import { damagedStoreError, fallbackIfMissing } from './errors.ts'

/** A table is a row of blocks, each followed by its CRC-32C, and then a footer. */
const footerBytes = 48
const checksumBytes = 4
const footerMagic = Buffer.from('57fb808b247547db', 'hex')

const crcTable = Uint32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte
  for (let bit = 0; bit < 8; bit += 1) crc = (crc >>> 1) ^ ((crc & 1) === 1 ? 0x82f63b78 : 0)
  return crc
})

const corruptionExitCode = 65
const crashSignals = ['SIGABRT', 'SIGBUS', 'SIGSEGV']

/** Reads and rewrites all tables. Its arguments are the path of `classic-level` and of a store. */
const readTestScript = `
  const level = new (require(process.argv[1]).ClassicLevel)(process.argv[2])
  level.values().all().then(() => level.compactRange('', '\\uffff')).catch((error) => {
    console.error(error.message)
    process.exit(error.code === 'LEVEL_CORRUPTION' ? ${corruptionExitCode} : 1)
  })
`
const readTestTimeoutMs = 60_000

type ReadTestResult =
  | { readonly kind: 'readable' | 'unreadable' }
  | { readonly kind: 'inconclusive'; readonly reason: string }

/**
 * Throws `store-damaged` if LevelDB is seen to fail on a table. If the trial cannot run, the store
 * is opened without it, and the checksums of its records still keep wrong values out.
 */
export async function checkTables(directory: string, log: Log): Promise<void> {
  const copyDirectory = `${directory}-trial`
  // A crash during a trial leaves its copy behind.
  await rm(copyDirectory, { recursive: true, force: true })

  const table = await findDamagedTable(directory)
  if (table === undefined) return

  const result = await runReadTest(directory, copyDirectory)
  if (result.kind === 'unreadable') {
    throw damagedStoreError(directory, `its table ${table} cannot be read`)
  }
  if (result.kind === 'inconclusive') {
    log.warn(
      `${join(directory, table)} has a wrong checksum, and could not be tested on a copy ` +
        `(${result.reason}). If the node crashes now, restore ${directory} from a backup`,
    )
  }
}

async function findDamagedTable(directory: string): Promise<string | undefined> {
  const tables = (await readdir(directory)).filter((file) => file.endsWith('.ldb'))
  for (const table of tables) {
    // Another node can be using the store, and have removed the table.
    const bytes = await readFile(join(directory, table)).catch(fallbackIfMissing(Buffer.alloc(0)))
    if (hasFooter(bytes) && !hasValidBlocks(bytes)) return table
  }
  return undefined
}

/**
 * LevelDB reads no block of a file without a footer. It deletes a table that it had not finished,
 * and reports one that was cut off later.
 */
const hasFooter = (table: Buffer): boolean =>
  table.subarray(-footerMagic.length).equals(footerMagic)

/** The end of a block is found by its checksum, so nothing else of the format must be known. */
function hasValidBlocks(table: Buffer): boolean {
  const end = table.length - footerBytes
  let blockStart = 0
  let crc = ~0
  for (let offset = 0; offset + checksumBytes < end;) {
    crc = (crc >>> 8) ^ crcTable[(crc ^ table[offset]!) & 0xff]!
    offset += 1

    // The last byte of a block is 0 or 1, and says whether it is compressed.
    if (table[offset - 1]! > 1 || table.readInt32LE(offset) !== maskCrc(~crc)) continue
    offset += checksumBytes
    blockStart = offset
    crc = ~0
  }
  return blockStart === end
}

/** LevelDB stores a checksum in this form. */
const maskCrc = (crc: number): number => (((crc >>> 15) | (crc << 17)) + 0xa282ead8) | 0

async function runReadTest(directory: string, copyDirectory: string): Promise<ReadTestResult> {
  try {
    // A CommonJS bundle has no `import.meta.url`.
    const require = nodeModule.createRequire(import.meta.url ?? __filename)
    const args = ['-e', readTestScript, require.resolve('classic-level'), copyDirectory]

    await cp(directory, copyDirectory, { recursive: true, dereference: true })
    await promisify(execFile)(process.execPath, args, { timeout: readTestTimeoutMs })
    return { kind: 'readable' }
  } catch (error) {
    const { code, signal, stderr, message } = error as ExecFileException
    const hasCrashed = crashSignals.includes(signal ?? '')
    if (hasCrashed || code === corruptionExitCode) return { kind: 'unreadable' }

    const [reason = ''] = (stderr || signal || message).split('\n')
    return { kind: 'inconclusive', reason }
  } finally {
    await rm(copyDirectory, { recursive: true, force: true })
  }
}
