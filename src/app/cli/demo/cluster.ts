/**
 * The three-server cluster behind `lampfield demo`. It performs one demo step at a time, waits for
 * the servers to converge, and prints what each server shows.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { ifNotFound, ifUnreachable } from '../../api/client/fallbacks.ts'
import type { DeviceState } from '../../../pbx/states/device-state.ts'
import { generateKeyFile } from '../../../engine/model/key-file.ts'
import { colourOf, formatDuration, colourize, type Output } from '../../user-io/terminal.ts'
import { DemoServer } from './server.ts'

/**
 * The device whose state the demo sets and displays. During the simulated network partition, both
 * sides change this device and the shared value `demoValueKey`.
 */
export const demoDevice = 'Custom:lamp'
// Sorts before the `cidname` values, so that the web UI shows it without scrolling.
export const demoValueKey = 'agent/100'

/**
 * How long the demo waits for the servers to show a step's result. Nodes normally start within two
 * seconds and declare a silent peer dead after four, so the rest is a margin for slow machines.
 */
const stepTimeoutMs = 60_000
/**
 * How long the demo waits for the nodes to measure their round-trip times before it partitions the
 * network. A node pings a newly connected peer at least once within this time.
 */
const linkMeasurementTimeoutMs = 2500
const pollIntervalMs = 50
const columnWidth = 24

export interface DemoStep {
  readonly description: string
  readonly action: () => void | Promise<void>
  /**
   * The state of the demo device that each running server must show after the step, in server
   * order. If omitted, the step succeeds as soon as the servers that can reach each other agree.
   */
  readonly expectedStates?: readonly DeviceState[]
}

/** What one server currently shows for the demo device, the shared value and the member list. */
interface ServerView {
  readonly server: DemoServer
  readonly state: DeviceState
  readonly value: string | undefined
  /** Names of the servers that this server does not consider dead, including itself. */
  readonly liveNames: readonly string[]
}

export class DemoCluster {
  readonly servers: readonly [DemoServer, DemoServer, DemoServer]
  readonly #directory = mkdtempSync(join(tmpdir(), 'lampfield-demo-'))

  /**
   * Creates the servers without starting them. Their processes and files are removed when the demo
   * exits.
   */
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
    // Exit cleanly on signals, so that the cleanup runs. Use `on` rather than `once`: closing the
    // terminal can send SIGHUP twice, and an unhandled second signal would kill the process at
    // once.
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
      process.on(signal, () => process.exit(130))
    }

    writeFileSync(join(this.#directory, 'key'), generateKeyFile(), { mode: 0o600 })
  }

  /**
   * Runs one step and prints its outcome. Resolves with false if the servers do not show the
   * expected result in time.
   */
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
   * Waits until every node classifies its live peers as near. After a slow handshake, a peer is
   * classified as far until a ping has measured the link. Far peers get a longer failure timeout,
   * which would delay the detection of the demo's partition. If this wait times out, the demo
   * continues anyway.
   */
  async waitUntilLinksAreNear(): Promise<void> {
    const deadline = performance.now() + linkMeasurementTimeoutMs

    while (performance.now() < deadline) {
      const memberLists = this.servers.map(({ client }) =>
        client.request('listMembers').catch(ifUnreachable([])),
      )
      const members = (await Promise.all(memberLists)).flat()
      if (!members.some(({ status, distance }) => status === 'alive' && distance === 'far')) return
      await setTimeout(pollIntervalMs)
    }
  }

  dispose(): void {
    for (const server of this.servers) server.kill()
    // Retry the removal, because a node that was just killed may still finish creating a file. On
    // Windows, its files also stay locked until it has exited.
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 10 })
  }

  async #waitForSettledViews(
    expectedStates: DemoStep['expectedStates'],
  ): Promise<ServerView[] | undefined> {
    const running = this.servers.filter(({ isStarted }) => isStarted)
    const deadline = performance.now() + stepTimeoutMs

    while (performance.now() < deadline) {
      // Fetch what each running server shows. A node that is still starting is unreachable, in
      // which case the loop tries again.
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
  const members = await client.request('listMembers')
  const { state } = await client.request('getDeviceState', { key: demoDevice })
  const sharedValue = await client
    .request('getValue', { key: demoValueKey })
    .catch(ifNotFound(undefined))

  const liveNames = members.filter(({ status }) => status !== 'dead').map(({ name }) => name)
  return { server, state, value: sharedValue?.value, liveNames: liveNames.sort() }
}

/**
 * Whether the servers have converged. Within each side of a network partition, all servers must
 * show the same device state and shared value, and see exactly that side's servers as alive.
 */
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
  // Print "no state yet" for INVALID, the state of a device that no server reports, because viewers
  // would mistake the word INVALID for a failure.
  const state = view.state === 'INVALID' ? '○ no state yet' : `● ${view.state}`
  return view.value === undefined ? state : `${state}, ${view.value}`
}
