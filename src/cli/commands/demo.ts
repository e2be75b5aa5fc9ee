/**
 * `lampfield demo`: three nodes replicate a state, and recover from a crash and a network
 * partition.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { pause, systemClock } from '../../cluster/environment.ts'
import { ControlClient } from '../../control/client/client.ts'
import type { DeviceState } from '../../model/device-state.ts'
import { newClusterKey } from '../configuration/cluster-key.ts'
import { colourOf, durationText, paint, type Terminal } from '../terminal.ts'

const lamp = 'Custom:lamp'

/**
 * Nodes start within two seconds, and a silent one is dead after four. A slow machine needs more.
 */
const stepMaxMs = 60_000

/** One server of the demo: a node in its own process. */
class Server {
  readonly client: ControlClient
  process: ChildProcess | undefined

  constructor(
    readonly name: string,
    readonly directory: string,
  ) {
    this.client = new ControlClient(join(directory, name))
  }

  start(): void {
    const flags = {
      name: this.name,
      'data-dir': join(this.directory, this.name),
      cluster: basename(this.directory),
      'key-file': join(this.directory, 'key'),
    }
    const program = [
      ...process.execArgv,
      process.argv[1] ?? '',
      'start',
      '--config',
      '/dev/null',
      '--listen',
      '127.0.0.1:0',
    ]
    const args = Object.entries(flags).flatMap(([flag, value]) => [`--${flag}`, value])
    // Settings of the user's own node must not matter here.
    const env = Object.fromEntries(
      Object.entries(process.env).filter(([name]) => !name.startsWith('LAMPFIELD_')),
    )
    this.process = spawn(process.execPath, [...program, ...args], {
      env,
      stdio: ['ignore', 'ignore', 'inherit'],
    })
  }
}

/** A device that no server reports is INVALID, which reads as a failure. */
const lampText = (state: DeviceState): string =>
  state === 'INVALID' ? '○ no state yet' : `● ${state}`

/**
 * Tells a story with three nodes, and checks each step. Resolves with false if a step was not seen.
 */
export async function runDemo({ stdout }: Terminal): Promise<boolean> {
  const directory = mkdtempSync(join(tmpdir(), 'lampfield-demo-'))
  writeFileSync(join(directory, 'key'), newClusterKey(), { mode: 0o600 })
  const servers = ['pbx1', 'pbx2', 'pbx3'].map((name) => new Server(name, directory))
  const end = (): void => {
    for (const server of servers) server.process?.kill('SIGKILL')
    rmSync(directory, { recursive: true, force: true })
  }
  process.once('exit', end)
  // SIGHUP: the terminal was closed. It can come twice, and without a handler the second one would
  // end the process at once.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.on(signal, () => process.exit(130))
  try {
    for (const [index, { text, act, lamps }] of storyOf(servers).entries()) {
      const startMs = performance.now()
      await act()
      const isSeen = await showWithin(stepMaxMs, servers, lamps)
      stdout.write(
        `${index + 1}. ${text} (${isSeen ? durationText(performance.now() - startMs) : paint(stdout, 'this was not seen', 'red')})\n`,
      )
      if (!isSeen) return false
      const picture = servers.map(({ name }, at) =>
        `${name} ${lamps[at] === undefined ? 'x' : lampText(lamps[at])}`.padEnd(20),
      )
      stdout.write(
        `   ${picture.map((text, at) => paint(stdout, text, colourOf(lamps[at] ?? 'dead'))).join('')}\n\n`,
      )
    }
    return true
  } finally {
    end()
  }
}

interface Step {
  readonly text: string
  readonly act: () => unknown
  /** The lamp on each server afterwards. A server that is away has none. */
  readonly lamps: readonly (DeviceState | undefined)[]
}

function storyOf(servers: readonly Server[]): readonly Step[] {
  const [one, , three] = servers as [Server, Server, Server]
  const all = (state: DeviceState): DeviceState[] => [state, state, state]
  return [
    {
      text: 'Three nodes start and find each other.',
      act: () => servers.map((server) => server.start()),
      lamps: all('INVALID'),
    },
    {
      text: `pbx1 sets ${lamp} to INUSE, and all show it.`,
      act: () => one.client.setDeviceState(lamp, 'INUSE'),
      lamps: all('INUSE'),
    },
    {
      text: 'pbx3 sets it to RINGING. All combine the two as Asterisk does.',
      act: () => three.client.setDeviceState(lamp, 'RINGING'),
      lamps: all('RINGINUSE'),
    },
    {
      text: 'pbx1 is killed. Its state is discarded: no lamp sticks.',
      act: () => one.process?.kill('SIGKILL'),
      lamps: [undefined, 'RINGING', 'RINGING'],
    },
    {
      text: 'pbx1 starts again, with the state that it kept on disk.',
      act: () => one.start(),
      lamps: all('RINGINUSE'),
    },
    {
      text: 'pbx3 becomes unreachable.',
      act: () => three.process?.kill('SIGSTOP'),
      lamps: ['INUSE', 'INUSE', undefined],
    },
    {
      text: 'pbx1 sets BUSY, and pbx3 does not receive it.',
      act: () => one.client.setDeviceState(lamp, 'BUSY'),
      lamps: ['BUSY', 'BUSY', undefined],
    },
    {
      text: 'pbx3 is connected again, and learns what it missed.',
      act: () => three.process?.kill('SIGCONT'),
      lamps: all('RINGINUSE'),
    },
  ]
}

/** Whether the servers show these lamps in time, and count each other as alive. */
async function showWithin(
  limitMs: number,
  servers: readonly Server[],
  lamps: Step['lamps'],
): Promise<boolean> {
  const present = servers.filter((_, at) => lamps[at] !== undefined)
  const isRight = async ({ client }: Server): Promise<boolean> => {
    const [members, { state }] = await Promise.all([client.members(), client.deviceState(lamp)])
    return (
      members.filter(({ status }) => status === 'self' || status === 'alive').length ===
        present.length && lamps.includes(state)
    )
  }
  for (
    const endMs = performance.now() + limitMs;
    performance.now() < endMs;
    await pause(systemClock, 10)
  ) {
    // A node that starts does not answer yet.
    if (
      (await Promise.all(present.map((server) => isRight(server).catch(() => false)))).every(
        Boolean,
      )
    )
      return true
  }
  return false
}
