/** Runs external programs, in particular Asterisk's console (`asterisk -rx`). */
import { spawn } from 'node:child_process'
import { CommandError } from '../user-io/command-error.ts'

/**
 * Default timeout for an Asterisk console command. It is long enough for a reload with thousands of
 * phones.
 */
export const consoleTimeoutMs = 30_000

/** Searched after `PATH`, from which cron and Debian's `su` omit the directory of Asterisk. */
const systemDirectories = ['/usr/local/sbin', '/usr/sbin', '/sbin']

/**
 * Matches a terminal's control sequence. Node's `stripVTControlCharacters` also takes the byte 0x9B
 * for the start of a sequence, although it occurs in UTF-8 letters such as `ě`.
 */
// oxlint-disable-next-line no-control-regex -- A sequence begins with ESC.
const controlSequencePattern = /\u001B\[[\d;?]*[A-Za-z]/g

export const isRoot = (): boolean => process.getuid?.() === 0

export class AsteriskNotFoundError extends CommandError {
  constructor() {
    super(
      'the program asterisk is not in PATH: install Asterisk first, and run this command as root',
    )
  }
}

export class ConsoleTimeoutError extends CommandError {
  constructor(
    readonly command: string,
    readonly timeoutMs: number,
  ) {
    super(`Asterisk runs, but its console does not answer "${command}": restart Asterisk`)
  }
}

export class ConsoleFailedError extends CommandError {
  constructor(
    command: string,
    readonly detail: string,
  ) {
    const advice = isRoot() ? '' : ', which needs root,'
    super(`the Asterisk console${advice} did not run "${command}": ${detail}`)
  }
}

export type ProgramResult =
  | { readonly kind: 'exited'; readonly code: number | null; readonly output: string }
  | { readonly kind: 'timed-out' }
  | { readonly kind: 'not-started'; readonly error: NodeJS.ErrnoException }

/**
 * Runs a program and collects its output. The program is detached from the terminal, so that Ctrl-C
 * cannot kill it and leave a step half done.
 */
export function runProgram(
  program: string,
  args: readonly string[],
  timeoutMs: number,
): Promise<ProgramResult> {
  const path = [process.env['PATH'] || '/usr/bin:/bin', ...systemDirectories].join(':')

  return new Promise((resolve) => {
    const child = spawn(program, args, {
      env: { ...process.env, PATH: path },
      stdio: ['ignore', 'pipe', 'pipe'],
      detached: true,
    })
    // If the program is missing, the `timeout` option of `spawn` keeps this process alive until it
    // expires.
    const timer = setTimeout(() => child.kill('SIGKILL'), timeoutMs).unref()

    const chunks: string[] = []
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('latin1').on('data', (chunk: string) => chunks.push(chunk))
    }
    child.on('error', (error) => resolve({ kind: 'not-started', error }))
    child.on('close', (code) => {
      clearTimeout(timer)
      const output = chunks.join('').replaceAll(controlSequencePattern, '')
      resolve(child.killed ? { kind: 'timed-out' } : { kind: 'exited', code, output })
    })
  })
}

/**
 * Runs a command with `asterisk -rx` and returns its output. Throws a `CommandError` if the console
 * fails or times out.
 */
export async function runAsteriskCommand(
  command: string,
  timeoutMs: number = consoleTimeoutMs,
): Promise<string> {
  const result = await runProgram('asterisk', ['-rx', command], timeoutMs)
  if (result.kind === 'exited' && result.code === 0) return result.output
  if (result.kind === 'timed-out') throw new ConsoleTimeoutError(command, timeoutMs)
  if (result.kind === 'not-started' && result.error.code === 'ENOENT') {
    throw new AsteriskNotFoundError()
  }

  const detail = result.kind === 'exited' ? result.output.trim() : result.error.message
  throw new ConsoleFailedError(command, detail)
}
