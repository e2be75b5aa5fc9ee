/** A simulated machine, on which the nodes of a `VirtualCluster` run. */
import type { FirewallAction } from './virtual-line.ts'

/** @internal */
export class VirtualHost {
  /** A host without power responds to no packet. Starting a node on the host turns it on. */
  isPoweredOff = false
  /** What the host's own firewall does with new connections from other hosts, if it has one. */
  firewall: FirewallAction | undefined
  #deferredTasks: (() => void)[] | undefined

  constructor(
    readonly name: string,
    readonly ip: string,
  ) {}

  /** Whether the host's processes are frozen. Its kernel still accepts connections and data. */
  get isPaused(): boolean {
    return this.#deferredTasks !== undefined
  }

  pause(): void {
    this.#deferredTasks ??= []
  }

  resume(): void {
    const deferredTasks = this.#deferredTasks ?? []
    this.#deferredTasks = undefined
    for (const task of deferredTasks) task()
  }

  /** Runs a task of a process immediately or, if the host is paused, when it resumes. */
  run(task: () => void): void {
    if (this.#deferredTasks === undefined) task()
    else this.#deferredTasks.push(task)
  }
}
