/** Helpers that run the CLI in the test process, and the daemon in a child process. */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { openSync } from 'node:fs'
import { PassThrough, Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { run } from '../../src/app/cli/program.ts'
import { bundle } from './bundle.ts'
import { presetHttpToken } from './http-token.ts'
import { until } from './wait.ts'
import { bareEnv } from './home.ts'

export interface CliResult {
  readonly code: number
  readonly out: string
  readonly err: string
}

/**
 * Runs a CLI command in this process. Set `isTTY` to make `input` look as if typed at a terminal.
 */
export async function cli(
  args: readonly string[],
  input = '',
  { isTTY = false, program = run } = {},
): Promise<CliResult> {
  const [stdout, stderr] = [new PassThrough(), new PassThrough()]
  const written = Promise.all([text(stdout), text(stderr)])
  const stdin = Object.assign(Readable.from([input]), { isTTY })
  const code = await program(args, { env: {}, stdin, stdout, stderr })
  stdout.end()
  stderr.end()
  const [out, err] = await written
  return { code, out, err }
}

export interface DaemonProcess {
  readonly process: ChildProcess
  readonly log: () => string
  /** Sends a signal (SIGTERM by default), and resolves with the daemon's exit code. */
  readonly stop: (signal?: NodeJS.Signals) => Promise<number | null>
}

/**
 * Runs `lampfield start` on loopback in a child process, and resolves once its API responds.
 * `output` redirects its standard output to a file, and `host` names a network namespace to run in.
 * With the flag `--http`, the node accepts `httpToken`.
 */
export async function startNode(
  dataDirectory: string,
  flags: readonly string[] = [],
  output?: string,
  host?: string,
  env: NodeJS.ProcessEnv = {},
): Promise<DaemonProcess> {
  if (flags.includes('--http')) presetHttpToken(dataDirectory)
  const args = [
    await bundle('src/app/cli/main.ts'),
    'start',
    '--data-dir',
    dataDirectory,
    '--no-mdns',
    '--listen',
    '127.0.0.1:0',
    ...flags,
  ]
  const inHost = host === undefined ? [] : ['ip', 'netns', 'exec', host]
  const [program, ...commandArgs] = [...inHost, process.execPath, ...args]
  const child = spawn(program!, commandArgs, {
    env: { ...bareEnv(), ...env },
    stdio: ['ignore', output === undefined ? 'pipe' : openSync(output, 'w'), 'pipe'],
  })
  let log = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding('utf8').on('data', (chunk: string) => (log += chunk))
  }
  const exit = once(child, 'exit')
  await until(async () => {
    if (child.exitCode !== null) throw new Error('the node ended')
    return (await cli(['get', 'x', '--data-dir', dataDirectory])).code === 0
  }).catch((cause: Error) => {
    child.kill('SIGKILL')
    throw new Error(`${cause.message}\n${log}`, { cause })
  })
  return {
    process: child,
    log: () => log,
    async stop(signal = 'SIGTERM') {
      child.kill(signal)
      const [code] = (await exit) as [number | null]
      return code
    },
  }
}
