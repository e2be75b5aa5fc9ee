/** What a command of `lampfield` consists of. */
import type { ControlClient } from '../../control/client/client.ts'
import type { Output, Terminal } from '../terminal.ts'

/** A command of `lampfield`. */
export interface Command {
  /** As it is typed, such as `mwi get <mailbox>`. */
  readonly usage: string
  /** Its line in the list of commands, which must fit 80 columns. */
  readonly summary: string
  readonly help: string
  /** Help by flag, such as `--channel <event>`. */
  readonly options?: Readonly<Record<string, string>>
  readonly examples?: readonly string[]
  /** Resolves with false if there is a problem: the exit code is then 1. */
  readonly run: (call: Call) => Promise<boolean | void>
}

export interface Call {
  readonly args: readonly string[]
  readonly options: Readonly<Record<string, string | undefined>>
  readonly terminal: Terminal
  /** Asks the node of the chosen data directory, or the one that --node names. */
  readonly client: ControlClient
}

/** A command that prints a response of the node, for people or with `--json`. */
interface Query<Result> extends Omit<Command, 'run'> {
  readonly request: (
    client: ControlClient,
    args: readonly string[],
    options: Call['options'],
    env: Terminal['env'],
  ) => Promise<Result>
  readonly show: (result: Result, output: Output, client: ControlClient) => string | Promise<string>
  readonly isSuccess?: (result: Result, options: Call['options']) => boolean
}

export function query<Result>({
  request,
  show,
  isSuccess = () => true,
  ...command
}: Query<Result>): Command {
  return {
    ...command,
    options: { ...command.options, '--json': 'print JSON' },
    async run({ args, options, terminal: { stdout, env }, client }) {
      const result = await request(client, args, options, env)
      const text =
        options['json'] === undefined
          ? await show(result, stdout, client)
          : JSON.stringify(result, undefined, 2)

      stdout.write(`${text}\n`)
      return isSuccess(result, options)
    },
  }
}

/** The same command under a second name. */
export function alias(usage: string, command: Command): Command {
  const summary = `The same as "${command.usage.replace(/ [<[].*/, '')}"`
  return { ...command, usage, summary, help: `${summary}.`, examples: [] }
}
