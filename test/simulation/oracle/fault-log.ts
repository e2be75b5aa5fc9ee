/**
 * Records which faults have really been checked. A fault _counts_ once it has lasted until its
 * deadline beside an _observer_: a node that showed a value of the failed server, and has run ever
 * since. Any other fault cannot reveal that the server is dropped too late.
 */
import type { DeadlineKind } from './deadlines.ts'
import type { TrackedServer } from './tracked-server.ts'
import type { World } from './world.ts'

interface Observation {
  readonly observer: TrackedServer
  readonly failed: TrackedServer
}

interface Fault {
  readonly at: number
  /** Empty once the fault counts, or can no longer count. */
  observations: readonly Observation[]
  countedAs: DeadlineKind | undefined
}

export class FaultLog {
  readonly #faults: Fault[] = []

  constructor(private readonly world: World) {}

  /** The deadline that each fault has reached, oldest first. Undefined if the fault does not count. */
  get outcomes(): (DeadlineKind | undefined)[] {
    return this.#faults.map(({ countedAs }) => countedAs)
  }

  /** When the latest fault will count if nothing else happens. Undefined if it will not. */
  get latestCountsAt(): number | undefined {
    const deadlines = (this.#faults.at(-1)?.observations ?? []).map(
      ({ observer, failed }) => this.world.dropDeadline(observer, failed).at,
    )
    return deadlines.length === 0 ? undefined : Math.min(...deadlines)
  }

  /** Records a fault that has just happened. */
  add(): void {
    const { running, servers, now } = this.world
    const pending = this.#faults.flatMap(({ observations }) => observations)
    const isNew = ({ observer, failed }: Observation): boolean =>
      !pending.some((other) => other.observer === observer && other.failed === failed)

    const observations = running
      .flatMap((observer) => servers.map((failed) => ({ observer, failed })))
      .filter((observation) => this.#hasLasted(observation, now))
      .filter((observation) => showsFailedServer(observation) && isNew(observation))
    this.#faults.push({ at: now, observations, countedAs: undefined })
  }

  /** Call this directly after the oracle has checked what all running nodes show. */
  update(): void {
    const { world } = this
    for (const fault of this.#faults) {
      const observations = fault.observations.filter((each) => this.#hasLasted(each, fault.at))
      const reached = observations
        .map(({ observer, failed }) => world.dropDeadline(observer, failed))
        .find(({ at }) => world.now > at)
      fault.countedAs ??= reached?.kind
      fault.observations = reached === undefined ? observations : []
    }
  }

  #hasLasted({ observer, failed }: Observation, failedAt: number): boolean {
    const { isReachable, since } = this.world.reachability(observer, failed)
    const hasRun = observer.isRunning && observer.runningSince <= failedAt
    // The oracle cannot tell the entries of a server from those of its copy.
    const isCopied = this.world.sameEntityServers(failed).length > 0
    return !isReachable && since === failedAt && hasRun && !isCopied
  }
}

const showsFailedServer = ({ observer, failed }: Observation): boolean =>
  [...observer.shown.values()].some((byEntity) => byEntity.get(failed.entity)?.server === failed)
