/**
 * Types and helpers for defining the commands of the `lampfield` CLI. A command is plain data, from
 * which the argument parser, the help, the man page and shell completion are all generated. The
 * types of its arguments and options are inferred from its usage string and flags.
 */
import type { ApiClient } from '../api/client/client.ts'
import { formatJson, type Output, type Terminal } from '../user-io/terminal.ts'

/** The flags that every command accepts, with their help texts. */
export const commonFlags = {
  '--data-dir <directory>': 'the data directory of the node (LAMPFIELD_DATA_DIR)',
  '--node <address>':
    'query a node on another machine, at the address of its web UI: https://pbx2:8090',
  '--token-file <file>': 'the file with the HTTP token of that node',
}

interface CommandDescription<Usage extends string, Flag extends string> {
  /** The command's name and arguments as a user types them, such as `mwi get <mailbox>`. */
  readonly usage: Usage
  /**
   * One-line description for the command list in `--help`. The command's name and this summary must
   * fit in 80 columns together.
   */
  readonly summary: string
  readonly help: string
  /** Maps each flag, such as `--channel <event>`, to its help text. */
  readonly options?: Readonly<Record<Flag, string>>
  readonly examples?: readonly string[]
  /**
   * Where the command can run. A `local` command acts on this machine and therefore rejects
   * `--node`. Without a scope, the command is an API client that can query any node.
   */
  readonly scope?: 'local'
  /** Marks a command that is refused on Windows, and says what to do instead. */
  readonly insteadOnWindows?: string
}

/**
 * Infers the tuple of positional arguments from a usage string. For example, `mwi set <mailbox>
 * <new> [old]` yields `[string, string, string | undefined]`.
 */
type ArgumentsOf<Usage> = Usage extends `${infer Word} ${infer Rest}`
  ? [...ArgumentsOf<Word>, ...ArgumentsOf<Rest>]
  : Usage extends `[${infer Name}]`
    ? OptionalArgument<Name>
    : Usage extends `<${string}>`
      ? [string]
      : []

type OptionalArgument<Name> = Name extends `${string}...` ? string[] : [string | undefined]

/**
 * Infers the type of the parsed options from a command's flags. For example, `--dry-run` and
 * `--user <name>` yield `{ dryRun?: true, user?: string }`.
 */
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
  /**
   * API client for the local node that uses the selected data directory, or for the remote node
   * given with `--node`.
   */
  readonly client: ApiClient
}

type CommandContextOf<Usage, Flag extends string> = NoInfer<
  CommandContext<OptionsOf<Flag>, ArgumentsOf<Usage>>
>

/** A command resolves with `false` to report a problem, which makes the CLI exit with code 1. */
type CommandResult = Promise<boolean | void>

export interface Command extends CommandDescription<string, string> {
  readonly run: (context: CommandContext) => CommandResult
}

/**
 * Defines a CLI command. The types of the arguments and options that `run` receives are inferred
 * from the usage string and the flags.
 */
export function command<Usage extends string, Flag extends string = never>(
  definition: CommandDescription<Usage, Flag> & {
    readonly run: (context: CommandContextOf<Usage, Flag>) => CommandResult
  },
): Command {
  // The cast is safe because the parser only accepts input that matches the usage and the flags.
  return {
    ...definition,
    run: (context) => definition.run(context as CommandContextOf<Usage, Flag>),
  }
}

interface QueryDefinition<TContext, Result> {
  readonly request: (context: TContext) => Promise<Result>
  readonly show: (result: Result, output: Output, context: TContext) => string | Promise<string>
  readonly isSuccess?: (result: Result) => boolean
}

/**
 * Defines a command that sends a request to the node and prints the response, either formatted for
 * people or, with `--json`, as JSON.
 */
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
    async run(untypedContext) {
      const { options, terminal } = untypedContext
      const context = untypedContext as CommandContextOf<Usage, Flag>
      const result = await request(context)
      const text =
        'json' in options ? formatJson(result, 2) : await show(result, terminal.stdout, context)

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
