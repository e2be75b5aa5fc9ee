/**
 * What a command of `lampfield` consists of. It is plain data, from which the parser, the help, the
 * man page and the completion are built. The types of its input follow from its usage and flags.
 */
import type { ApiClient } from '../api/client/client.ts'
import type { Output, Terminal } from '../user-io/terminal.ts'

/** The flags that every command takes. */
export const commonFlags = {
  '--data-dir <directory>': 'the data directory of the node (LAMPFIELD_DATA_DIR)',
  '--node <address>':
    'query a node on another machine, at the address of its page: https://pbx2:8090',
  '--token-file <file>': 'the file with the HTTP token of that node',
}

interface CommandDescription<Usage extends string, Flag extends string> {
  /** As it is typed, such as `mwi get <mailbox>`. */
  readonly usage: Usage
  /** The line in the list of commands, which must fit 80 columns. */
  readonly summary: string
  readonly help: string
  /** Help by flag, such as `--channel <event>`. */
  readonly options?: Readonly<Record<Flag, string>>
  readonly examples?: readonly string[]
  /**
   * A `local` command works on this machine, and so refuses `--node`. A `daemon` command also runs
   * nodes there. Default: the command is a client of any node.
   */
  readonly scope?: 'local' | 'daemon'
}

/** `mwi set <mailbox> <new> [old]` gives `[string, string, string | undefined]`. */
type ArgumentsOf<Usage> = Usage extends `${infer Word} ${infer Rest}`
  ? [...ArgumentsOf<Word>, ...ArgumentsOf<Rest>]
  : Usage extends `[${infer Name}]`
    ? OptionalArgument<Name>
    : Usage extends `<${string}>`
      ? [string]
      : []

type OptionalArgument<Name> = Name extends `${string}...` ? string[] : [string | undefined]

/** `--dry-run` and `--user <name>` give `{ dryRun?: true, user?: string }`. */
export type OptionsOf<Flag extends string> = {
  readonly [TFlag in Flag as OptionName<TFlag>]?: TFlag extends `${string}>` ? string : true
}

type OptionName<Flag> = Flag extends `--${infer Name} ${string}`
  ? CamelCase<Name>
  : Flag extends `--${infer Name}`
    ? CamelCase<Name>
    : never

type CamelCase<Name extends string> = Name extends `${infer Head}-${infer Tail}`
  ? `${Head}${Capitalize<CamelCase<Tail>>}`
  : Name

export interface CommandContext<Options = unknown, Arguments = readonly unknown[]> {
  readonly args: Arguments
  readonly options: Options & OptionsOf<keyof typeof commonFlags>
  readonly terminal: Terminal
  /** Asks the node of the chosen data directory, or the one that --node names. */
  readonly client: ApiClient
}

type CommandContextOf<Usage, Flag extends string> = NoInfer<
  CommandContext<OptionsOf<Flag>, ArgumentsOf<Usage>>
>

/** False if there is a problem: the exit code is then 1. */
type CommandResult = Promise<boolean | void>

export interface Command extends CommandDescription<string, string> {
  readonly run: (context: CommandContext) => CommandResult
}

export function command<Usage extends string, Flag extends string = never>(
  definition: CommandDescription<Usage, Flag> & {
    readonly run: (context: CommandContextOf<Usage, Flag>) => CommandResult
  },
): Command {
  // The parser accepts only input that matches the usage and the flags.
  return {
    ...definition,
    run: (context) => definition.run(context as CommandContextOf<Usage, Flag>),
  }
}

interface QueryDefinition<TContext, Result> {
  readonly request: (context: TContext) => Promise<Result>
  readonly show: (result: Result, output: Output, client: ApiClient) => string | Promise<string>
  readonly isSuccess?: (result: Result) => boolean
}

/** A command that prints a response of the node, for people or with `--json`. */
export function query<Result, Usage extends string, Flag extends string = never>({
  request,
  show,
  isSuccess = () => true,
  ...description
}: CommandDescription<Usage, Flag> &
  QueryDefinition<CommandContextOf<Usage, Flag>, Result>): Command {
  return {
    ...description,
    options: { ...description.options, '--json': 'print JSON' },
    async run(context) {
      const { options, terminal, client } = context
      const result = await request(context as CommandContextOf<Usage, Flag>)
      const text =
        'json' in options
          ? JSON.stringify(result, undefined, 2)
          : await show(result, terminal.stdout, client)

      terminal.stdout.write(`${text}\n`)
      return isSuccess(result)
    },
  }
}

/** Returns the same command under a second name. */
export function alias(usage: string, original: Command): Command {
  const summary = `The same as "${original.usage.replace(/ [<[].*/, '')}"`
  return { ...original, usage, summary, help: `${summary}.`, examples: [] }
}
