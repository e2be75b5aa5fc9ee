/** Creates the daemon's logger, which writes JSON or human-readable lines to standard output. */
import { destination, pino, stdTimeFunctions, type DestinationStream, type Logger } from 'pino'
import type { Settings } from './configuration/settings.ts'
import { colourize, formatTime, type Terminal } from '../user-io/terminal.ts'
import { isJournalStream, withJournalPriority } from './systemd.ts'

/**
 * Maximum log output to buffer for a slow reader. Further lines are dropped, because a terminal
 * that was paused with Ctrl-S must not block the node.
 */
const maxBufferedBytes = 4 * 1024 * 1024

const colourByLevel = { error: 'red', warn: 'yellow', info: undefined, debug: 'gray' } as const

interface LogRecord {
  readonly time: string
  readonly level: keyof typeof colourByLevel
  readonly msg: string
  readonly stack?: string
}

/**
 * Returns a log destination for standard output that survives write errors. While the disk is full,
 * for example, lines are dropped and the node continues to run.
 */
function openOutput(): DestinationStream {
  const openStream = () => {
    const stream = destination({ dest: 1, sync: false, maxLength: maxBufferedBytes })
    // After a write error, destroy the stream, because a pino stream that holds unwritable lines
    // prevents the process from exiting. The next log line opens a new stream.
    stream.on('error', () => {
      stream.destroy()
      output = undefined
    })
    return stream
  }
  let output: ReturnType<typeof openStream> | undefined
  return { write: (line) => (output ??= openStream()).write(line) }
}

export function createLogger(
  { logLevel, logFormat }: Settings['general'],
  { env, stdout }: Terminal,
): Logger {
  const output = openOutput()
  const writesToJournal = isJournalStream(1, env)
  const isJson =
    logFormat === 'json' ||
    (logFormat === 'auto' && env['JOURNAL_STREAM'] !== undefined && stdout.isTTY !== true)

  const write = (json: string): void => {
    const record = JSON.parse(json) as LogRecord
    const lines = isJson ? json : formatLogRecord(record, stdout)
    output.write(writesToJournal ? withJournalPriority(record.level, lines) : lines)
  }
  const options = {
    level: logLevel,
    base: null,
    timestamp: stdTimeFunctions.isoTime,
    formatters: { level: (level: string) => ({ level }) },
  }
  return pino(options, { write })
}

function formatLogRecord(
  { time, level, msg, stack }: LogRecord,
  stdout: Terminal['stdout'],
): string {
  const line = `${formatTime(time)} ${colourize(stdout, `${level.padEnd(5)} ${msg}`, colourByLevel[level])}\n`
  return stack === undefined ? line : `${line}${stack.replaceAll(/^/gm, '    ')}\n`
}
