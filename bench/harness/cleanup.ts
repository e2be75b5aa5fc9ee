type Task = () => void | Promise<void>

/**
 * Stands in for the Vitest test context, so that benchmarks can reuse the fixtures in `test/`.
 * Disposing it runs the fixtures' cleanup tasks in reverse order.
 */
export class Cleanup implements AsyncDisposable {
  readonly #tasks: Task[] = []

  readonly onTestFinished = (task: Task): void => {
    this.#tasks.push(task)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const task of this.#tasks.toReversed()) await task()
  }
}
