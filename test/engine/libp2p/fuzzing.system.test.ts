/**
 * Fuzzes a running daemon on each port that needs no secret, on a LAN without a route out. Set
 * `FUZZ_SECONDS=600` to fuzz for that long, and `SEED` to send other packets.
 */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test, type TestContext } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { cli } from '../../support/cli.ts'
import { httpPort } from '../../support/fuzzer/http.ts'
import { portRewrittenToZero } from '../../support/fuzzer/sip.ts'
import { tcpSourceHost } from '../../support/fuzzer/tcp.ts'
import { createHosts, ip } from '../../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { NodeProcess } from '../../support/servers.ts'
import { until } from '../../support/wait.ts'
import { presetHttpToken } from '../../support/http-token.ts'
import { bareEnv } from '../../support/home.ts'

const seed = process.env['SEED'] ?? '1'
const seconds = Number(process.env['FUZZ_SECONDS'] ?? 6)
const timeout = 1500 * seconds + 300_000

const directory = makeTempDirectory()
const currentProgram = await bundle('src/app/cli/main.ts')
const fuzzerProgram = await bundle('test/support/fuzzer/main.ts')

type Port = 'mdns' | 'tcp' | 'sip' | 'http'

/** Starts a daemon on the first of three hosts. The others are for the fuzzer and a real server. */
async function startDaemon(t: TestContext, program: string) {
  const [daemonHost, fuzzerHost, serverHost] = createHosts(t, 3)
  ip(`-n ${fuzzerHost} address add ${tcpSourceHost}/24 dev eth0`)
  const rule = `udp sport ${portRewrittenToZero} udp sport set 0`
  const table = `table ip fuzzer { chain output { type filter hook output priority -300; ${rule}; }; }`
  execFileSync('ip', ['netns', 'exec', daemonHost, 'nft', table])

  const dataDirectory = mkdtempSync(join(directory, 'daemon-'))
  presetHttpToken(dataDirectory)
  const env = {
    ...bareEnv(),
    LAMPFIELD_DATA_DIR: dataDirectory,
    LAMPFIELD_LOG_FORMAT: 'json',
    LAMPFIELD_HTTP: `127.0.0.1:${httpPort}`,
    LAMPFIELD_ASTERISK_MODE: 'bridge',
    LAMPFIELD_ASTERISK_USERNAME: 'lampfield',
    LAMPFIELD_ASTERISK_PASSWORD: 'secret',
    LAMPFIELD_ASTERISK_FOLLOW: 'dnd',
    LAMPFIELD_REDUCERS_LATEST: 'Custom:night*',
  }
  const daemon = spawn('ip', ['netns', 'exec', daemonHost, process.execPath, program, 'start'], {
    env,
  })
  t.onTestFinished(() => void daemon.kill('SIGKILL'))

  const output = { stdout: '', stderr: '' }
  for (const name of ['stdout', 'stderr'] as const) {
    daemon[name].setEncoding('utf8').on('data', (chunk: string) => (output[name] += chunk))
  }
  await until(() => output.stdout.includes('the web UI is at') || daemon.exitCode !== null)
  expect(output.stderr).toBe('')

  return {
    process: daemon,
    output,
    serverHost,
    run: (...args: string[]) => cli([...args, '--data-dir', dataDirectory]),
    /** Resolves with how often the daemon reacted on each port. */
    async fuzz(...ports: Port[]): Promise<Record<Port, number>> {
      // SIP and HTTP need no secret only on the daemon's own host.
      const host = ports.includes('sip') ? daemonHost : fuzzerHost
      const command = [process.execPath, fuzzerProgram, seed, String(seconds), ...ports]
      const { stdout } = await promisify(execFile)('ip', ['netns', 'exec', host, ...command], {
        signal: t.signal,
      })
      return JSON.parse(stdout) as Record<Port, number>
    },
  }
}

describe.skipIf(!hasPrerequisites('root', 'ip', 'nft'))(
  `a fuzzed daemon (SEED=${seed})`,
  { timeout },
  () => {
    test('keeps running, logs no error and lets a server join', async (t) => {
      const daemon = await startDaemon(t, currentProgram)
      const [remote, local] = await Promise.all([
        daemon.fuzz('mdns', 'tcp'),
        daemon.fuzz('sip', 'http'),
      ])

      t.expect(daemon.output.stderr).toBe('')
      t.expect(daemon.process.exitCode ?? daemon.process.signalCode).toBeNull()
      for (const [port, count] of Object.entries({ ...remote, ...local })) {
        t.expect(count, `reactions on ${port}`).toBeGreaterThan(0)
      }

      const server = await NodeProcess.start(t, {
        host: daemon.serverHost,
        mdns: true,
      })
      await server.run(({ node }) => node.set('device_state', 'PJSIP/joined', 'INUSE'))
      await until(async () => (await daemon.run('get', 'PJSIP/joined')).out.includes('INUSE'))

      const errors = daemon.output.stdout
        .split('\n')
        .filter((line) => line.startsWith('{"level":"error"'))
      t.expect(errors).toEqual([])
    })
  },
)
