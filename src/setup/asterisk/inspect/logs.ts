/** Quotes from the logs of Asterisk, which alone say why it has refused something. */
import { closeSync, openSync, readSync, statSync } from 'node:fs'
import { resolve } from 'node:path'
import { runAsteriskCommand } from '../../subprocess.ts'
import { variablesIn } from './asterisk-conf.ts'
import type { Pbx } from './pbx.ts'

/** At most this much of the end of a log is searched. */
const maxSearchBytes = 1_000_000
const maxExcerpts = 3
/** The console truncates a path here. */
const maxListedPathBytes = 35

export class LogTail {
  private constructor(
    /** Where the tail of each file begins. */
    private readonly offsets: ReadonlyMap<string, number>,
  ) {}

  /** Begins `backBytes` before the current end of each log. */
  static async open(pbx: Pbx, lookbackBytes = 0): Promise<LogTail> {
    const files = await findLogFiles(pbx)
    return new LogTail(
      new Map(files.map((file) => [file, Math.max(0, sizeOf(file) - lookbackBytes)])),
    )
  }

  /** The last notices, warnings and errors that contain one of these strings. */
  findExcerpts(searchTerms: readonly string[]): string[] {
    const excerpts = [...this.offsets]
      .flatMap(([file, offset]) => readTail(file, offset).split('\n'))
      .flatMap((line) => /\b(?:NOTICE|WARNING|ERROR)\[\S* (.*)/.exec(line)?.[1] ?? [])
      .filter((message) => searchTerms.some((term) => message.includes(term)))
      // Each request has another Call-ID.
      .map((message) => `Asterisk logs: ${message.replace(/ \(callid: [^)]*\)/, '')}`)
    return [...new Set(excerpts)].slice(-maxExcerpts)
  }
}

async function findLogFiles(pbx: Pbx): Promise<string[]> {
  const configuredFiles = variablesIn(pbx.readConf('logger.conf'), 'logfiles').map(({ rawName }) =>
    resolve(pbx.running.logDirectory, rawName),
  )
  const channels = await runAsteriskCommand('logger show channels')
  const paths = (channels.match(/^\/.{34}(?= File)/gm) ?? []).map((path) => path.trimEnd())
  return paths.flatMap((path) =>
    path.length < maxListedPathBytes
      ? [path]
      : configuredFiles.filter((file) => file.startsWith(path)),
  )
}

const sizeOf = (file: string): number => statSync(file, { throwIfNoEntry: false })?.size ?? 0

function readTail(file: string, offset: number): string {
  const size = sizeOf(file)
  if (size <= offset) return ''

  const bytes = Buffer.alloc(Math.min(size - offset, maxSearchBytes))
  const descriptor = openSync(file, 'r')
  try {
    readSync(descriptor, bytes, 0, bytes.length, size - bytes.length)
  } finally {
    closeSync(descriptor)
  }
  return bytes.toString()
}
