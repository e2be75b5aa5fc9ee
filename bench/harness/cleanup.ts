type Task = () => void | Promise<void>

/** Takes the place of a test for the fixtures of `test/`, and removes what they have created. */
export class Cleanup implements AsyncDisposable {
  readonly #tasks: Task[] = []

  readonly onTestFinished = (task: Task): void => {
    this.#tasks.push(task)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const task of this.#tasks.toReversed()) await task()
  }
}
