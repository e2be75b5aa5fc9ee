/**
 * The `lampfield` CLI: lists all commands, parses the command line, and turns the outcome into an
 * exit code.
 */
import { Command as Parser, CommanderError, Help } from 'commander'
import { isBug } from '../../engine/basics/telemetry.ts'
import { ApiClient } from '../api/client/client.ts'
import { parseRemoteNode } from '../api/client/remote.ts'
import { invalidArgument, LampfieldError, messageOf } from '../../engine/model/error.ts'
import { CommandError } from '../user-io/command-error.ts'
import { explainAndWatchCommands } from './commands/explain-and-watch.ts'
import { command, commonFlags, type CommandContext, type Command } from './command.ts'
import { backupCommand } from './commands/backup.ts'
import { complete, completionScripts, isShellSafe } from './commands/completion.ts'
import { configCommands } from './commands/config.ts'
import { AsteriskStyleConsole } from './commands/console.ts'
import { deviceCommands } from './commands/devices.ts'
import { healthCommands } from './commands/health.ts'
import {
  formatExamples,
  mainHelpExamples,
  headingOf,
  sortForHelp,
  otherCommandsHeading,
  parentSummaries,
} from './commands/help.ts'
import { configFlag, installationCommands } from './commands/installation.ts'
import { mailboxCommands } from './commands/mailboxes.ts'
import { formatManPage } from './commands/man-page.ts'
import { memberCommands } from './commands/members.ts'
import { statusCommand } from './commands/status.ts'
import { valueCommands } from './commands/values.ts'
import { version } from './release.ts'
import { readDataDirectory, allSettings } from '../daemon/configuration/configuration.ts'
import { delayRestart, isJournalStream, withJournalPriority } from '../daemon/systemd.ts'
import { printWarning, type Terminal } from '../user-io/terminal.ts'
import { isWindows } from '../user-io/platform.ts'

/**
 * The flags of `lampfield start`: one for each setting in the `[general]` section of
 * lampfield.conf. `--data-dir` is left out, because all commands already accept it.
 */
const settingFlags = Object.fromEntries(
  allSettings
    .filter(({ section, name }) => section === 'general' && name !== 'dataDir')
    .map(({ flag, placeholder, isList, help }) => [
      `${flag} <${placeholder.toLowerCase()}${isList ? '...' : ''}>`,
      help.replace(/\.( .*)?$/, ''),
    ]),
)

/** The commands that query or change the state of a running node. The console accepts them too. */
export const nodeQueryCommands: readonly Command[] = [
  statusCommand,
  ...memberCommands,
  ...deviceCommands,
  ...mailboxCommands,
  ...valueCommands,
  ...explainAndWatchCommands,
  ...healthCommands,
]

/** All public commands, in the order in which the help lists them. */
export const commands: readonly Command[] = sortForHelp([
  command({
    usage: 'start',
    scope: 'local',
    summary: 'Run a node in the foreground',
    help: 'Runs a node until Ctrl-C. Flags override environment variables (such as LAMPFIELD_CLUSTER), which override the configuration file.',
    options: { ...configFlag, ...settingFlags, '--no-mdns': 'the same as --mdns no' },
    examples: ['start --http 127.0.0.1:8090', 'start --data-dir /tmp/second --name second'],
    async run({ options, terminal }) {
      // Import the daemon lazily, because loading its libraries takes longer than running most
      // other commands.
      const { runDaemon } = await import('../daemon/start.ts')
      await runDaemon(options, terminal, version)
    },
  }),
  command({
    usage: 'demo',
    scope: 'local',
    summary: 'Show a crash and a partition on three nodes',
    help: 'Shows three nodes on this machine that discover each other, replicate a state, and recover from a crash and a network partition. It leaves nothing behind.',
    options: {
      '--web':
        'keep them running with a simulated office and their web UIs, until Ctrl-C. Keys partition, heal, kill and restart a server',
    },
    async run({ options, terminal }) {
      if (options.web) {
        const { runWebDemo } = await import('./demo/web.ts')
        return runWebDemo(terminal)
      }

      const { runTerminalDemo } = await import('./demo/steps.ts')
      return runTerminalDemo(terminal)
    },
  }),
  ...nodeQueryCommands,
  ...configCommands,
  ...installationCommands,
  backupCommand,
  command({
    usage: 'console [line]',
    summary: 'Open an Asterisk-style console (also -rx)',
    help: 'Opens a console that understands the commands of Asterisk, or runs a single command. -rx does the same as in Asterisk.',
    examples: ['console', '-rx "core show hints"', '-rx "devstate change Custom:mystate INUSE"'],
    async run({ args: [line], options, terminal, client }) {
      const nodeFlags = Object.entries({
        '--data-dir': options.dataDir,
        '--node': options.node,
        '--token-file': options.tokenFile,
      }).flatMap(([flag, value]) => (value === undefined ? [] : [flag, value]))
      const console = new AsteriskStyleConsole(terminal, client, nodeQueryCommands, (words) =>
        run([...words, ...nodeFlags], terminal),
      )
      return (await (line === undefined ? console.interact() : console.execute(line))) === 0
    },
  }),
  command({
    usage: 'completion <shell>',
    scope: 'local',
    summary: 'Print a completion script for a shell',
    help: 'Prints a script that completes commands and device names in bash, zsh or fish.',
    examples: ['completion bash > /etc/bash_completion.d/lampfield'],
    async run({ args: [shell], terminal }) {
      if (!Object.hasOwn(completionScripts, shell)) {
        throw invalidArgument(
          `"${shell}" is unknown: use ${Object.keys(completionScripts).join(', ')}`,
        )
      }
      terminal.stdout.write(`${completionScripts[shell]}\n`)
    },
  }),
  command({
    usage: 'manual',
    scope: 'local',
    summary: 'Print the man page',
    help: 'Prints the manual page of all commands.',
    examples: ['manual | man -l -'],
    run: async ({ terminal }) => void terminal.stdout.write(formatManPage(commands, version)),
  }),
])

/**
 * Commands that users may expect but that do not exist, each with advice on what to run instead.
 * Without this table, a user who types `stop` would get the misleading suggestion `start`.
 */
const remedyByUnsupportedVerb = (): Record<string, string> => ({
  stop: isWindows()
    ? 'press Ctrl-C in the terminal of the node'
    : 'run "systemctl stop lampfield", or send SIGTERM to the node',
  restart: isWindows()
    ? 'press Ctrl-C in the terminal of the node, and start it again'
    : 'run "systemctl restart lampfield"',
  'db set': 'run "lampfield db put FAMILY KEY VALUE"',
})

/**
 * Runs a command line. Resolves with the exit code: 0, 1 if there is a problem, or 2 for a usage
 * error.
 */
export async function run(args: readonly string[], terminal: Terminal): Promise<number> {
  let isSuccess = true
  const parser = createParser(terminal, commandsFor(args), async (command, subcommand) => {
    const context = createCommandContext(subcommand, terminal)
    assertCommandCanRun(command, context)
    warnAboutIgnoredFlags(context)
    isSuccess = (await command.run(context)) !== false
  })
  try {
    // Treat "-rx" and its variants as "console", because administrators are used to "asterisk -rx
    // COMMAND".
    const [first = '', ...remainingArgs] = args
    await parser.parseAsync(/^-(r[vx]*|x)$/.test(first) ? ['console', ...remainingArgs] : args, {
      from: 'user',
    })
    return isSuccess ? 0 : 1
  } catch (error) {
    // Return the exit code without printing anything, because the argument parser (Commander) has
    // already printed its error message or the help.
    if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : 2

    const message = (isBug(error) ? (error as Error).stack : undefined) ?? messageOf(error)
    const lines = `${message.replaceAll(/^/gm, 'lampfield: ')}\n`
    terminal.stderr.write(
      isJournalStream(2, terminal.env) ? withJournalPriority('error', lines) : lines,
    )
    if (
      error instanceof LampfieldError &&
      (error.code === 'invalid-argument' || error.code === 'file-invalid')
    ) {
      return 2
    }
    await delayRestart()
    return 1
  }
}

function createCommandContext(subcommand: Parser, terminal: Terminal): CommandContext {
  const options = subcommand.optsWithGlobals<CommandContext<{ config?: string }>['options']>()
  const { node, tokenFile, dataDir, config } = options
  const onWait = (waitingFor: string): void => {
    terminal.stderr.write(`the node has just started, and is waiting for ${waitingFor}\n`)
  }

  return {
    args: subcommand.args,
    options,
    terminal,
    // Create the client lazily, because only commands that talk to the node need its data
    // directory.
    get client() {
      if (node !== undefined) return new ApiClient('', parseRemoteNode(node, tokenFile), onWait)

      const directory = readDataDirectory({ dataDir, config }, terminal.env)
      return new ApiClient(directory, undefined, onWait)
    },
  }
}

function assertCommandCanRun(
  { usage, scope, insteadOnWindows }: Command,
  { options }: CommandContext,
): void {
  if (scope !== undefined && options.node !== undefined) {
    throw invalidArgument(`"${usage}" works on this machine only: leave out --node`)
  }
  if (insteadOnWindows !== undefined && isWindows()) {
    throw new CommandError(`this command needs Linux: ${insteadOnWindows}`)
  }
}

/** A warning is enough, because a script may pass the same flags to all of its commands. */
function warnAboutIgnoredFlags({ options, terminal }: CommandContext): void {
  if (options.tokenFile !== undefined && options.node === undefined) {
    const remedy = "to set a node's own token, use http_token_file"
    printWarning(terminal, `--token-file has no effect without --node: ${remedy}`)
  }
}

/**
 * Returns the commands to register with the argument parser. To save a few milliseconds at startup,
 * these are only the commands that match the first argument. If none matches, all commands are
 * returned, because the main help and the suggestions for a mistyped command need the full list.
 */
function commandsFor([first]: readonly string[]): readonly Command[] {
  const all = [...commands, completeCommand, packageFilesCommand]
  const matching = all.filter(({ usage }) => usage.split(' ')[0] === first)
  return matching.length > 0 ? matching : all
}

function createParser(
  { stdout, stderr }: Terminal,
  candidates: readonly Command[],
  execute: (command: Command, subcommand: Parser) => Promise<void>,
): Parser {
  const program = new Parser('lampfield')
    .description('Shares device states and message waiting between PBX servers, without a broker.')
    .version(
      `${version}\nNode.js ${process.versions.node}`,
      '--version',
      'print the versions of Lampfield and of its Node.js',
    )
    .configureHelp({
      showGlobalOptions: true,
      subcommandTerm: (command) => new Help().subcommandTerm(command).replace(' [options]', ''),
    })
    .addHelpText('after', formatExamples(mainHelpExamples))
    .configureOutput({
      writeOut: (text) => stdout.write(text),
      writeErr: (text) => stderr.write(text.replace(/^error:/, 'lampfield:')),
    })
    .exitOverride()
  for (const [flag, text] of Object.entries(commonFlags)) program.option(flag, text)
  for (const command of candidates) {
    const { usage, summary, help, options = {}, examples = [] } = command
    const { parent, localUsage } = ensureParentCommand(program, usage)
    const subcommand = parent
      .command(localUsage, { hidden: !commands.includes(command) })
      .summary(summary)
      .description(help)
    for (const [flag, text] of Object.entries(options)) subcommand.option(flag, text)
    if (examples.length > 0) subcommand.addHelpText('after', formatExamples(examples))
    subcommand.action(() => execute(command, subcommand))
  }
  for (const [verb, remedy] of Object.entries(remedyByUnsupportedVerb())) {
    const refuse = (): never => program.error(`error: unknown command '${verb}': ${remedy}`)
    const { parent, localUsage } = ensureParentCommand(program, verb)
    parent
      .command(localUsage, { hidden: true })
      .helpOption(false)
      .allowUnknownOption()
      .allowExcessArguments()
      .action(refuse)
  }

  for (const command of program.commands) command.helpGroup(headingOf(command.name()))
  return program
    .commandsGroup(otherCommandsHeading)
    .helpCommand('help [command]', 'Show the help of a command')
}

/**
 * Returns the parent parser for a subcommand, creating it if necessary, and the usage relative to
 * that parent. For example, `db get <key>` yields the `db` parser and `get <key>`.
 */
function ensureParentCommand(
  program: Parser,
  usage: string,
): { parent: Parser; localUsage: string } {
  const [, group, localUsage = usage] = /^(\w+) (\w.*)$/.exec(usage) ?? []
  if (group === undefined) return { parent: program, localUsage }

  const parent =
    program.commands.find((candidate) => candidate.name() === group) ??
    program.command(group).description(parentSummaries[group] ?? '')
  return { parent, localUsage }
}

/** Hidden command that the Debian package runs from its `postinst` script. */
const packageFilesCommand = command({
  usage: 'package-files',
  scope: 'local',
  insteadOnWindows: 'install the package on Debian',
  summary: 'Write the files of the Debian package',
  help: 'Writes the files of the Debian package that depend on this machine.',
  options: { '--first': 'also the configuration, unless there is one' },
  async run({ options }) {
    const { writePackageFiles } = await import('./commands/on-demand.ts')
    writePackageFiles(options.first === true)
  },
})

/** Hidden command that the shell completion scripts call to get their candidates. */
const completeCommand = command({
  usage: 'complete <line>',
  summary: 'Complete a command line',
  help: 'Prints the completions of a command line.',
  async run({ args: [line], terminal, client }) {
    const words = line.split(/\s+/).slice(1)
    const directory = words[words.indexOf('--data-dir') + 1]
    const completions = await complete(
      commands,
      words,
      words.includes('--data-dir') && directory ? new ApiClient(directory) : client,
    )
    terminal.stdout.write(
      completions
        .filter(isShellSafe)
        .map((word) => `${word}\n`)
        .join(''),
    )
  },
})
