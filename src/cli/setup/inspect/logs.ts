/** Quotes from the logs of Asterisk, which alone say why it has refused something. */
import { closeSync, openSync, readSync, statSync } from 'node:fs'
import { resolve } from 'node:path'
import { runConsole } from '../../programs.ts'
import { variablesIn } from './asterisk-conf.ts'
import type { Pbx } from './pbx.ts'

/** At most this much of the end of a log is searched. */
const searchMaxBytes = 1_000_000
const quotesMax = 3
/** The console truncates a path here. */
const pathMaxBytes = 35

export class LogTail {
  private constructor(
    /** Where the tail of each file begins. */
    private readonly offsets: ReadonlyMap<string, number>,
  ) {}

  /** Begins `backBytes` before the current end of each log. */
  static async open(pbx: Pbx, backBytes = 0): Promise<LogTail> {
    const files = await findLogFiles(pbx)
    return new LogTail(new Map(files.map((file) => [file, Math.max(0, sizeOf(file) - backBytes)])))
  }

  /** The last notices, warnings and errors that contain one of these strings. */
  quote(strings: readonly string[]): string[] {
    const quotes = [...this.offsets]
      .flatMap(([file, offset]) => readFrom(file, offset).split('\n'))
      .flatMap((line) => /\b(?:NOTICE|WARNING|ERROR)\[\S* (.*)/.exec(line)?.[1] ?? [])
      .filter((message) => strings.some((string) => message.includes(string)))
      // Each request has another Call-ID.
      .map((message) => `Asterisk logs: ${message.replace(/ \(callid: [^)]*\)/, '')}`)
    return [...new Set(quotes)].slice(-quotesMax)
  }
}

async function findLogFiles(pbx: Pbx): Promise<string[]> {
  const configured = variablesIn(pbx.readConf('logger.conf'), 'logfiles').map(({ written }) =>
    resolve(pbx.running.logDirectory, written),
  )
  const channels = await runConsole('logger show channels')
  const paths = (channels.match(/^\/.{34}(?= File)/gm) ?? []).map((path) => path.trimEnd())
  return paths.flatMap((path) =>
    path.length < pathMaxBytes ? [path] : configured.filter((file) => file.startsWith(path)),
  )
}

const sizeOf = (file: string): number => statSync(file, { throwIfNoEntry: false })?.size ?? 0

function readFrom(file: string, offset: number): string {
  const size = sizeOf(file)
  if (size <= offset) return ''

  const bytes = Buffer.alloc(Math.min(size - offset, searchMaxBytes))
  const descriptor = openSync(file, 'r')
  try {
    readSync(descriptor, bytes, 0, bytes.length, size - bytes.length)
  } finally {
    closeSync(descriptor)
  }
  return bytes.toString()
}
