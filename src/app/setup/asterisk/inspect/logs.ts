/**
 * Extracts messages from Asterisk's log files, the only place where Asterisk says why it rejected a
 * request or a configuration.
 */
import { closeSync, openSync, readSync, statSync } from 'node:fs'
import { resolve } from 'node:path'
import { runAsteriskCommand } from '../../subprocess.ts'
import { variablesIn } from './asterisk-conf.ts'
import type { Pbx } from './pbx.ts'

/** Maximum number of bytes searched at the end of each log file. */
const maxSearchBytes = 1_000_000
const maxExcerpts = 3
/** `logger show channels` truncates the path of a log file to this length. */
const truncatedLogPathLength = 35

/** Searches the recent part of Asterisk's log files for notices, warnings and errors. */
export class LogTail {
  private constructor(
    /** Maps each log file to the byte offset at which searching starts. */
    private readonly offsets: ReadonlyMap<string, number>,
  ) {}

  /** Starts tailing each of Asterisk's log files, `lookbackBytes` before its current end. */
  static async open(pbx: Pbx, lookbackBytes = 0): Promise<LogTail> {
    const files = await findLogFiles(pbx)
    return new LogTail(
      new Map(files.map((file) => [file, Math.max(0, sizeOf(file) - lookbackBytes)])),
    )
  }

  /** Returns the most recent notices, warnings and errors that contain any of the search terms. */
  findExcerpts(searchTerms: readonly string[]): string[] {
    const excerpts = [...this.offsets]
      .flatMap(([file, offset]) => readTail(file, offset).split('\n'))
      .flatMap((line) => /\b(?:NOTICE|WARNING|ERROR)\[\S* (.*)/.exec(line)?.[1] ?? [])
      .filter((message) => searchTerms.some((term) => message.includes(term)))
      // Strip the SIP Call-ID, which differs for every request, so that repeats of one log message
      // can be deduplicated.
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
    path.length < truncatedLogPathLength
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
