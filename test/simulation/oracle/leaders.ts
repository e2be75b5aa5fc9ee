/** Records the runs of the leader's task, and checks invariant 26 whenever one starts. */
import type { VirtualServer } from 'lampfield/testing'
import type { RandomHistory } from '../generators/random-history.ts'

export interface TaskRun {
  readonly server: VirtualServer
  readonly leading: AbortSignal
  /** Set once a fault has separated the server from another, which may then declare it dead. */
  wasSeparated: boolean
}

export class TaskOracle {
  readonly #runs = new Set<TaskRun>()
  /** The first violation. An error in a task would only reject its call. */
  #problem: string | undefined
  /** How many runs have started. */
  startCount = 0

  constructor(
    private readonly history: RandomHistory,
    private readonly areSeparated: (a: VirtualServer, b: VirtualServer) => boolean,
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
      const isExcused =
        this.areSeparated(run.server, other.server) || (other.leading.aborted && other.wasSeparated)
      if (isExcused) continue

      this.#problem ??= `${run.server.name} starts the task at ${this.history.now.toFixed(1)} ms, while ${other.server.name} runs it`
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
    if (this.#problem !== undefined) this.history.fail(26, this.#problem)
  }
}
