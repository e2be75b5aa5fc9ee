/** The three servers of the demo. It performs a step on them, and prints what each then shows. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { ifUnreachable } from '../../api/client/fallbacks.ts'
import type { DeviceState } from '../../model/device-state.ts'
import { generateClusterKeyFile } from '../../daemon/configuration/cluster-key.ts'
import { colourOf, formatDuration, colourize, type Output } from '../../user-io/terminal.ts'
import { DemoServer } from './server.ts'

/** The device and the shared value that both sides of a partition change. */
export const demoDevice = 'Custom:lamp'
export const demoValueKey = 'desk/100'

/** Nodes start within two seconds, and a silent one is dead after four. A slow machine needs more. */
const stepTimeoutMs = 60_000
/** A node pings a new neighbour at least once in this time. */
const linkMeasurementTimeoutMs = 2500
const pollIntervalMs = 50
const columnWidth = 24

export interface DemoStep {
  readonly description: string
  readonly action: () => void | Promise<void>
  /** The lamp on each running server afterwards. Without it, each side must only agree. */
  readonly expectedStates?: readonly DeviceState[]
}

/** What one server shows. */
interface ServerView {
  readonly server: DemoServer
  readonly state: DeviceState
  readonly value: string | undefined
  /** The names of the servers that it does not take for dead, with its own. */
  readonly liveNames: readonly string[]
}

export class DemoCluster {
  readonly servers: readonly [DemoServer, DemoServer, DemoServer]
  readonly #directory = mkdtempSync(join(tmpdir(), 'lampfield-demo-'))

  /** The servers and their files are removed when this process exits. */
  constructor(
    private readonly output: Output,
    webUiPorts: readonly number[] = [],
  ) {
    this.servers = [
      new DemoServer('pbx1', this.#directory, webUiPorts[0]),
      new DemoServer('pbx2', this.#directory, webUiPorts[1]),
      new DemoServer('pbx3', this.#directory, webUiPorts[2]),
    ]

    process.once('exit', () => this.dispose())
    // SIGHUP: the terminal was closed. It can come twice, and without a handler the second one
    // would end the process at once.
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
      process.on(signal, () => process.exit(130))
    }

    writeFileSync(join(this.#directory, 'key'), generateClusterKeyFile(), { mode: 0o600 })
  }

  /** Resolves with false if the servers do not show the result of the step in time. */
  async performStep({ description, action, expectedStates }: DemoStep): Promise<boolean> {
    const output = this.output
    output.write(`${description}\n`)

    const startedAt = performance.now()
    await action()
    const views = await this.#waitForSettledViews(expectedStates)
    if (views === undefined) {
      output.write(`   ${colourize(output, 'this step timed out', 'red')}\n`)
      return false
    }

    const columns = this.servers.map((server) => {
      const view = views.find((candidate) => candidate.server === server)
      const column = `${server.name} ${formatServerView(view)}`.padEnd(columnWidth)
      return colourize(output, column, colourOf(view?.state ?? 'dead'))
    })
    output.write(`   ${columns.join('')}(${formatDuration(performance.now() - startedAt)})\n\n`)
    return true
  }

  /**
   * After a slow handshake, a link has the long timeout of a WAN until a ping has measured it. A
   * partition before that would be noticed late. A machine under load continues without it.
   */
  async waitUntilLinksAreNear(): Promise<void> {
    const deadline = performance.now() + linkMeasurementTimeoutMs

    while (performance.now() < deadline) {
      const memberLists = this.servers.map(({ client }) =>
        client.members().catch(ifUnreachable([])),
      )
      const members = (await Promise.all(memberLists)).flat()
      if (!members.some(({ status, distance }) => status === 'alive' && distance === 'far')) return
      await setTimeout(pollIntervalMs)
    }
  }

  dispose(): void {
    for (const server of this.servers) server.kill()
    // A killed node can still finish the creation of a file.
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 })
  }

  async #waitForSettledViews(
    expectedStates: DemoStep['expectedStates'],
  ): Promise<ServerView[] | undefined> {
    const running = this.servers.filter(({ isStarted }) => isStarted)
    const deadline = performance.now() + stepTimeoutMs

    while (performance.now() < deadline) {
      // A node that starts does not answer yet.
      const views = await Promise.all(running.map(fetchServerView)).catch(ifUnreachable(undefined))
      const states = views?.map(({ state }) => state)
      const hasExpectedStates =
        expectedStates === undefined || isDeepStrictEqual(states, expectedStates)
      if (views !== undefined && hasExpectedStates && eachSideAgrees(views)) return views
      await setTimeout(pollIntervalMs)
    }
    return undefined
  }
}

async function fetchServerView(server: DemoServer): Promise<ServerView> {
  const { client } = server
  const members = await client.members()
  const { state } = await client.deviceState(demoDevice)
  const sharedValue = await client.value(demoValueKey)

  const liveNames = members.filter(({ status }) => status !== 'dead').map(({ name }) => name)
  return { server, state, value: sharedValue?.value, liveNames: liveNames.sort() }
}

/** Whether each server sees exactly those on its side of a partition, and shows what they show. */
function eachSideAgrees(views: readonly ServerView[]): boolean {
  return views.every(({ server, state, value, liveNames }) => {
    const side = views.filter((other) => other.server.isPartitioned === server.isPartitioned)
    const names = side.map((other) => other.server.name)
    const isInAgreement = side.every((other) => other.state === state && other.value === value)
    return isInAgreement && isDeepStrictEqual(liveNames, names)
  })
}

function formatServerView(view: ServerView | undefined): string {
  if (view === undefined) return 'x'
  // A device that no server reports is INVALID, which reads as a failure.
  const state = view.state === 'INVALID' ? '○ no state yet' : `● ${view.state}`
  return view.value === undefined ? state : `${state}, ${view.value}`
}
