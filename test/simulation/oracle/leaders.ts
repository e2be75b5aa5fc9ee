/** Records the runs of the leader's task, and checks invariants 26 and 28 whenever one starts. */
import type { VirtualServer } from 'lampfield/testing'
import type { RandomHistory, Violation } from '../generators/random-history.ts'

export interface TaskRun {
  readonly server: VirtualServer
  readonly leading: AbortSignal
  /** Set once a fault has separated the server from another, which may then declare it dead. */
  wasSeparated: boolean
}

/** What the history knows about its faults at this moment. */
export interface Faults {
  areSeparated(a: VirtualServer, b: VirtualServer): boolean
  /** Whether one of the documented limits lets a leader notice a partition too late. */
  mayStepDownLate(leader: VirtualServer, successor: VirtualServer): boolean
}

export class TaskOracle {
  readonly #runs = new Set<TaskRun>()
  /** The first violation. An error in a task would only reject its call. */
  #violation: Violation | undefined
  /** How many runs have started. */
  startCount = 0

  constructor(
    private readonly history: RandomHistory,
    private readonly faults: Faults,
  ) {}

  /** The runs that have not ended, including those that are cleaning up. */
  get runs(): TaskRun[] {
    return [...this.#runs]
  }

  get activeRuns(): TaskRun[] {
    return this.runs.filter(({ leading }) => !leading.aborted)
  }

  onStart(run: TaskRun): void {
    for (const other of this.#runs) {
      const invariant = this.#findViolatedInvariant(run, other)
      if (invariant === undefined) continue

      const problem = `${run.server.name} starts the task at ${this.history.now.toFixed(1)} ms, while ${other.server.name} runs it`
      this.#violation ??= { invariant, problem }
    }
    this.#runs.add(run)
    this.startCount += 1
  }

  onEnd(run: TaskRun): void {
    this.#runs.delete(run)
  }

  /** Call this when a server's process has ended. */
  onExit(server: VirtualServer): void {
    for (const run of this.#runs) if (run.server === server) this.#runs.delete(run)
  }

  check(): void {
    if (this.#violation === undefined) return
    this.history.fail(this.#violation.invariant, this.#violation.problem)
  }

  #findViolatedInvariant({ server }: TaskRun, earlier: TaskRun): number | undefined {
    const areSeparated = this.faults.areSeparated(server, earlier.server)
    if (earlier.leading.aborted) return areSeparated || earlier.wasSeparated ? undefined : 26
    if (!areSeparated) return 26
    return this.faults.mayStepDownLate(earlier.server, server) ? undefined : 28
  }
}
