/** The three servers of the demo. It performs a step on them, and prints what each then shows. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { ifUnreachable } from '../../control/client/fallbacks.ts'
import type { DeviceState } from '../../model/device-state.ts'
import { newClusterKey } from '../configuration/cluster-key.ts'
import { colourOf, durationText, paint, type Output } from '../terminal.ts'
import { DemoServer } from './server.ts'

/** The device and the shared value that both sides of a partition change. */
export const lamp = 'Custom:lamp'
export const desk = 'desk/100'

/** Nodes start within two seconds, and a silent one is dead after four. A slow machine needs more. */
const stepMaxMs = 60_000
/** A node pings a new neighbour at least once in this time. */
const measureMaxMs = 2500
const pollMs = 50
const columnWidth = 24

export interface Step {
  readonly text: string
  readonly act: () => void | Promise<void>
  /** The lamp on each running server afterwards. Without it, each side must only agree. */
  readonly lamps?: readonly DeviceState[]
}

/** What one server shows. */
interface View {
  readonly server: DemoServer
  readonly state: DeviceState
  readonly value: string | undefined
  /** The names of the servers that it does not take for dead, with its own. */
  readonly live: readonly string[]
}

export class DemoCluster {
  readonly servers: readonly [DemoServer, DemoServer, DemoServer]
  readonly #directory = mkdtempSync(join(tmpdir(), 'lampfield-demo-'))

  /** The servers and their files are removed when this process exits. */
  constructor(
    private readonly output: Output,
    pagePorts: readonly number[] = [],
  ) {
    this.servers = [
      new DemoServer('pbx1', this.#directory, pagePorts[0]),
      new DemoServer('pbx2', this.#directory, pagePorts[1]),
      new DemoServer('pbx3', this.#directory, pagePorts[2]),
    ]

    process.once('exit', () => this.remove())
    // SIGHUP: the terminal was closed. It can come twice, and without a handler the second one
    // would end the process at once.
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
      process.on(signal, () => process.exit(130))
    }

    writeFileSync(join(this.#directory, 'key'), newClusterKey(), { mode: 0o600 })
  }

  /** Resolves with false if the servers do not show the result of the step in time. */
  async perform({ text, act, lamps }: Step): Promise<boolean> {
    const output = this.output
    output.write(`${text}\n`)

    const startMs = performance.now()
    await act()
    const views = await this.#settledViews(lamps)
    if (views === undefined) {
      output.write(`   ${paint(output, 'this step timed out', 'red')}\n`)
      return false
    }

    const columns = this.servers.map((server) => {
      const view = views.find((each) => each.server === server)
      const column = `${server.name} ${viewText(view)}`.padEnd(columnWidth)
      return paint(output, column, colourOf(view?.state ?? 'dead'))
    })
    output.write(`   ${columns.join('')}(${durationText(performance.now() - startMs)})\n\n`)
    return true
  }

  /**
   * After a slow handshake, a link has the long timeout of a WAN until a ping has measured it. A
   * partition before that would be noticed late. A machine under load continues without it.
   */
  async untilLinksAreNear(): Promise<void> {
    const endMs = performance.now() + measureMaxMs

    while (performance.now() < endMs) {
      const lists = this.servers.map(({ client }) => client.members().catch(ifUnreachable([])))
      const members = (await Promise.all(lists)).flat()
      if (!members.some(({ status, distance }) => status === 'alive' && distance === 'far')) return
      await setTimeout(pollMs)
    }
  }

  remove(): void {
    for (const server of this.servers) server.kill()
    // A killed node can still finish the creation of a file.
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 })
  }

  async #settledViews(lamps: Step['lamps']): Promise<View[] | undefined> {
    const running = this.servers.filter(({ isStarted }) => isStarted)
    const endMs = performance.now() + stepMaxMs

    while (performance.now() < endMs) {
      // A node that starts does not answer yet.
      const views = await Promise.all(running.map(viewOf)).catch(ifUnreachable(undefined))
      const states = views?.map(({ state }) => state)
      const hasLamps = lamps === undefined || isDeepStrictEqual(states, lamps)
      if (views !== undefined && hasLamps && eachSideAgrees(views)) return views
      await setTimeout(pollMs)
    }
    return undefined
  }
}

async function viewOf(server: DemoServer): Promise<View> {
  const { client } = server
  const members = await client.members()
  const { state } = await client.deviceState(lamp)
  const shared = await client.value(desk)

  const live = members.filter(({ status }) => status !== 'dead').map(({ name }) => name)
  return { server, state, value: shared?.value, live: live.sort() }
}

/** Whether each server sees exactly those on its side of a partition, and shows what they show. */
function eachSideAgrees(views: readonly View[]): boolean {
  return views.every(({ server, state, value, live }) => {
    const side = views.filter((other) => other.server.isPartitioned === server.isPartitioned)
    const names = side.map((other) => other.server.name)
    const isSame = side.every((other) => other.state === state && other.value === value)
    return isSame && isDeepStrictEqual(live, names)
  })
}

function viewText(view: View | undefined): string {
  if (view === undefined) return 'x'
  // A device that no server reports is INVALID, which reads as a failure.
  const state = view.state === 'INVALID' ? '○ no state yet' : `● ${view.state}`
  return view.value === undefined ? state : `${state}, ${view.value}`
}
