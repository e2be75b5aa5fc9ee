/**
 * Checks LevelDB's data files (tables) for damage before a node opens its store. LevelDB trusts
 * these files, and some kinds of damage make it abort the whole process. So if a table has a wrong
 * checksum, a child process first tries to read a copy of the store.
 */
import { execFile, type ExecFileException } from 'node:child_process'
import { cp, readdir, readFile, rm } from 'node:fs/promises'
// Use the default import of `node:module`. Bundlers often prepend their own import of
// `createRequire`, which would collide with a named import here.
import nodeModule from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Log } from '../basics/log.ts'
import { damagedStoreError, fallbackIfMissing } from './errors.ts'

/**
 * Size of a table's footer. A table file is a sequence of blocks, each followed by its CRC-32C, and
 * ends with the footer.
 */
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

/**
 * Script for the child process, which reads and compacts all tables. Its arguments are the paths of
 * `classic-level` and of the store.
 */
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
 * Throws `store-damaged` if a table has a wrong checksum and LevelDB fails to read a copy of the
 * store. If that test cannot run, the store is opened anyway, because the per-record checksums
 * still reject wrong values.
 */
export async function checkTables(directory: string, log: Log): Promise<void> {
  const copyDirectory = `${directory}-trial`
  // Remove any copy of the store that an earlier check left behind when it crashed.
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
    // Treat a missing table file as empty. If another node is using the store, it may have removed
    // the file since the directory was listed.
    const bytes = await readFile(join(directory, table)).catch(fallbackIfMissing(Buffer.alloc(0)))
    if (hasFooter(bytes) && !hasValidBlocks(bytes)) return table
  }
  return undefined
}

/**
 * Returns whether a LevelDB table file ends with a footer. A file without a footer cannot crash
 * LevelDB, which reads none of its blocks. LevelDB deletes such a file if it was never finished,
 * and reports an error if it was truncated.
 */
const hasFooter = (table: Buffer): boolean =>
  table.subarray(-footerMagic.length).equals(footerMagic)

/**
 * Returns whether all blocks of a table have valid checksums. The end of each block is found by
 * scanning for its checksum, which avoids parsing the rest of the format.
 */
function hasValidBlocks(table: Buffer): boolean {
  const end = table.length - footerBytes
  let blockStart = 0
  let crc = ~0
  for (let offset = 0; offset + checksumBytes < end;) {
    crc = (crc >>> 8) ^ crcTable[(crc ^ table[offset]!) & 0xff]!
    offset += 1

    // Check whether a block ends here. A block's last byte is a compression flag (0 or 1), and the
    // four bytes after the block are its CRC.
    if (table[offset - 1]! > 1 || table.readInt32LE(offset) !== maskCrc(~crc)) continue
    offset += checksumBytes
    blockStart = offset
    crc = ~0
  }
  return blockStart === end
}

/** Applies the masking that LevelDB uses when it stores a CRC. */
const maskCrc = (crc: number): number => (((crc >>> 15) | (crc << 17)) + 0xa282ead8) | 0

async function runReadTest(directory: string, copyDirectory: string): Promise<ReadTestResult> {
  try {
    // Fall back to `__filename`, because a CommonJS bundle has no `import.meta.url`.
    const require = nodeModule.createRequire(import.meta.url ?? __filename)
    const args = ['-e', readTestScript, require.resolve('classic-level'), copyDirectory]

    await cp(directory, copyDirectory, { recursive: true, dereference: true })
    await promisify(execFile)(process.execPath, args, { timeout: readTestTimeoutMs })
    return { kind: 'readable' }
  } catch (error) {
    const { code, signal, stderr, message } = error as ExecFileException
    const hasCrashed = crashSignals.includes(signal ?? '')
    if (hasCrashed || code === corruptionExitCode) return { kind: 'unreadable' }

    const [reason = ''] = (stderr?.toString() || signal || message).split('\n')
    return { kind: 'inconclusive', reason }
  } finally {
    await rm(copyDirectory, { recursive: true, force: true })
  }
}
