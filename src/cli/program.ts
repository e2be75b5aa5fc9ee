/** The command line: the commands that work without a running node, and the parser of all. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { Command as Parser, CommanderError } from 'commander'
import { pjsipConf } from '../asterisk/pjsip-conf.ts'
import { ControlClient } from '../control/client/client.ts'
import { parseRemoteNode } from '../control/client/remote.ts'
import { readTokenFile } from '../control/token.ts'
import { invalid, LampfieldError } from '../model/error.ts'
import { setUpAsterisk } from './setup/setup.ts'
import { newClusterKey } from './configuration/cluster-key.ts'
import { queries, type Call, type Command } from './commands/queries.ts'
import { complete, completionScripts, isHarmless } from './commands/completion.ts'
import type { Finding } from './configuration/conf-file.ts'
import {
  configurationFile,
  faultsError,
  findingLines,
  readConfiguration,
  rows,
  sampleConf,
  systemConfFile,
  type SettingView,
} from './configuration/configuration.ts'
import { Console } from './commands/console.ts'
import { writePackageFiles } from './commands/package-files.ts'
import { hookFault } from './daemon/hook-file.ts'
import { invite, join } from './join/join.ts'
import { manualPage } from './commands/manual.ts'
import { bridgeSettings, type Settings } from './configuration/settings.ts'
import { delayRestart, systemdUnit } from './daemon/systemd.ts'
import { paint, type Terminal } from './terminal.ts'

/** `package.json` is two directories above `src/cli` and `dist/cli`. */
const { version } = JSON.parse(
  readFileSync(new URL('../../package.json', import.meta.url), 'utf8'),
) as { readonly version: string }

/** The flags that every command takes. */
export const commonFlags = {
  '--data-dir <directory>': 'the data directory of the node (LAMPFIELD_DATA_DIR)',
  '--node <address>':
    'query a node on another machine, at the address of its page: https://pbx2:8090',
  '--token-file <file>': 'the file with the HTTP token of that node',
}

const configFlag = {
  '--config <file>': `the configuration file (default: ${systemConfFile}, if it exists)`,
}

/** The flags of the settings in `[general]`. `--data-dir` is known to all commands. */
const settingFlags = Object.fromEntries(
  rows
    .filter(({ section, name }) => section === 'general' && name !== 'dataDir')
    .map(({ flag, placeholder, isList, help }) => [
      `${flag} <${placeholder.toLowerCase()}${isList ? '...' : ''}>`,
      help.replace(/\.( .*)?$/, ''),
    ]),
)

/** All commands, in the order of the help. */
export const commands: readonly Command[] = [
  {
    usage: 'start',
    help: 'Runs a node until Ctrl-C. Each setting comes from its flag, else from the environment (LAMPFIELD_CLUSTER and so on), else from the configuration file.',
    options: { ...configFlag, ...settingFlags, '--no-mdns': 'the same as --mdns no' },
    examples: ['start --http 127.0.0.1:8090', 'start --data-dir /tmp/second --name second'],
    async run({ options, terminal }) {
      // Its libraries need longer to load than other commands to run.
      const { runNode } = await import('./daemon/start.ts')
      await runNode(options, terminal, version)
    },
  },
  {
    usage: 'demo',
    help: 'Shows three nodes on this machine that discover each other, replicate a state, and recover from a crash and a network partition. It leaves nothing behind.',
    async run({ terminal }) {
      const { runDemo } = await import('./commands/demo.ts')
      return runDemo(terminal)
    },
  },
  ...queries,
  {
    usage: 'config sample',
    help: 'Prints a configuration file with all settings, their meaning and their defaults.',
    examples: ['config sample > lampfield.conf'],
    run: async ({ terminal }) => void terminal.stdout.write(sampleConf()),
  },
  {
    usage: 'config check [file]',
    help: 'Reports the errors in a configuration file, and exits with 1 if there are any. It prints 20 and counts the others; --json has all. It also reads an old ais.conf or res_corosync.conf.',
    options: { '--json': 'print JSON' },
    examples: ['config check', 'config check /etc/asterisk/res_corosync.conf'],
    async run({ args: [file], options: { json }, terminal: { env, stdout } }) {
      const { settings, faults: wrong, warnings, views } = readConfiguration({ config: file }, env)
      const faults = [...wrong, ...tokenFaults(settings, views), ...hookFaults(settings, views)]
      const checked = configurationFile({ config: file }, env)
      const correct = existsSync(checked)
        ? `${checked} is correct\n`
        : `there is no ${checked}: a node uses the defaults\n`
      const findings = [
        ...faults.map((fault) => ({ severity: 'fault', ...fault })),
        ...warnings.map((warning) => ({ severity: 'warning', ...warning })),
      ]
      const lines = [
        ...findingLines(faults, 'fault', (sentence) => paint(stdout, sentence, 'red')),
        ...findingLines(warnings, 'warning', (sentence) => paint(stdout, sentence, 'yellow')),
      ].map((line) => `${line}\n`)
      stdout.write(
        json === undefined
          ? lines.join('') || correct
          : `${JSON.stringify(findings, undefined, 2)}\n`,
      )
      return faults.length === 0
    },
  },
  {
    usage: 'invite',
    help: 'Prints the invitation with which other servers join this cluster. It contains the cluster key. If there is no key yet, it generates one and restarts the node.',
    options: {
      ...configFlag,
      '--address <host>':
        'where others reach this server, if that is a host name or the server is behind NAT',
      '--yes': 'do not ask',
    },
    examples: ['invite', 'invite --address pbx1.example.com'],
    run: invite,
  },
  {
    usage: 'join [line...]',
    help: 'Joins a cluster with the invitation that "lampfield invite" printed. Without an argument it reads the invitation from standard input, where other users cannot see it. It writes the key and the settings, restarts the node, and exits with 1 if it reaches no other server.',
    options: { ...configFlag, '--yes': 'do not ask before leaving a cluster that has another key' },
    examples: ['join', 'join < invitation.txt'],
    run: join,
  },
  {
    usage: 'keygen <file>',
    help: 'Writes a new cluster key into a file, for key_file of all servers. "lampfield invite" and "lampfield join" do this automatically.',
    examples: ['keygen /etc/lampfield/cluster.key'],
    async run({ args: [file = ''], terminal }) {
      // Its nodes could not connect any more.
      if (existsSync(file))
        throw new LampfieldError(
          'data-directory-unusable',
          `${file} exists, and a key is never overwritten: give another name, or move the file away`,
        )
      try {
        mkdirSync(dirname(resolve(file)), { recursive: true })
        writeFileSync(file, newClusterKey(), { flag: 'wx', mode: 0o600 })
      } catch (cause) {
        throw new LampfieldError(
          'data-directory-unusable',
          `${file} cannot be written (${(cause as Error).message}): choose another place`,
          { cause },
        )
      }
      terminal.stdout.write(`${resolve(file)} has a new cluster key\n`)
    },
  },
  {
    usage: 'asterisk setup',
    help: 'Connects the Asterisk on this machine with its node, and reports whether hints are shared. If states do not flow, it restores all files. It can run again at any time.',
    options: {
      ...configFlag,
      '--dry-run': 'only show the plan',
      '--yes': 'do not ask',
      '--undo': 'restore the previous state',
    },
    run: setUpAsterisk,
  },
  {
    usage: 'asterisk config',
    help: 'Prints the part of pjsip.conf that connects the Asterisk on this machine with its node.',
    options: configFlag,
    examples: ['asterisk config > /etc/asterisk/pjsip_lampfield.conf'],
    async run({ options, terminal }) {
      const configuration = readConfiguration(options, terminal.env)
      if (configuration.faults.length > 0) throw faultsError(configuration)
      terminal.stdout.write(pjsipConf(bridgeSettings(configuration.settings)))
    },
  },
  {
    usage: 'systemd',
    help: 'Prints a systemd unit that runs the daemon as a service.',
    options: { ...configFlag, '--user <name>': 'the user of the service (default: lampfield)' },
    examples: ['systemd > /etc/systemd/system/lampfield.service'],
    run: async ({ options: { config, user = 'lampfield' }, terminal }) =>
      void terminal.stdout.write(
        systemdUnit(user, config === undefined ? undefined : resolve(config)),
      ),
  },
  {
    usage: 'console [line]',
    help: 'Opens a console that understands the commands of Asterisk, or runs one line of it. -rx does the same as in Asterisk.',
    examples: ['console', '-rx "core show hints"', '-rx "devstate change Custom:mystate INUSE"'],
    async run({ args: [line], options, terminal, client }) {
      const where = Object.entries({
        '--data-dir': options['dataDir'],
        '--node': options['node'],
        '--token-file': options['tokenFile'],
      }).flatMap(([flag, value]) => (value === undefined ? [] : [flag, value]))
      const console = new Console(terminal, client, queries, (words) =>
        run([...words, ...where], terminal),
      )
      return (await (line === undefined ? console.interact() : console.execute(line))) === 0
    },
  },
  {
    usage: 'completion <shell>',
    help: 'Prints a script that completes commands and device names in bash, zsh or fish.',
    examples: ['completion bash > /etc/bash_completion.d/lampfield'],
    async run({ args: [shell = ''], terminal }) {
      const script = completionScripts[shell]
      if (script === undefined)
        throw invalid(`"${shell}" is unknown: use ${Object.keys(completionScripts).join(', ')}`)
      terminal.stdout.write(`${script}\n`)
    },
  },
  {
    usage: 'manual',
    help: 'Prints the manual page of all commands.',
    examples: ['manual | man -l -'],
    run: async ({ terminal }) => void terminal.stdout.write(manualPage(commands, version)),
  },
]

/**
 * A node runs without its page when the token cannot be read, so this is not a fault of the
 * configuration.
 */
function tokenFaults({ general }: Settings, views: readonly SettingView[]): Finding[] {
  const files = {
    http_token_file: general.httpTokenFile,
    http_read_token_file: general.httpReadTokenFile,
  }
  return Object.entries(files).flatMap(([setting, file]) => {
    try {
      if (file !== undefined) readTokenFile(file)
      return []
    } catch (error) {
      const { source } = views.find(({ name }) => name === setting)!
      return { source, sentence: (error as Error).message }
    }
  })
}

/** A node also runs with a hook that cannot be started. */
function hookFaults({ hooks: { onChange } }: Settings, views: readonly SettingView[]): Finding[] {
  const fault = onChange === undefined ? undefined : hookFault(onChange)
  if (fault === undefined) return []
  return [
    {
      source: views.find(({ name }) => name === 'hooks.on_change')!.source,
      sentence: `${onChange} cannot run: ${fault}`,
    },
  ]
}

/**
 * Verbs of other daemons, and what does their work here. By their spelling, the parser would
 * suggest `start`.
 */
const otherVerbs = {
  status:
    '"lampfield check" says whether all is well, "lampfield members" lists the servers, and "lampfield asterisk status" shows the bridge',
  stop: 'run "systemctl stop lampfield", or send SIGTERM to the node',
  restart: 'run "systemctl restart lampfield"',
}

/**
 * Runs a command line. Resolves with the exit code: 0, 1 if there is a problem, or 2 for a usage
 * error.
 */
export async function run(args: readonly string[], terminal: Terminal): Promise<number> {
  let isWell = true
  const parser = createParser(terminal, async (command, parsed) => {
    const options = parsed.optsWithGlobals<Record<string, string | undefined>>()
    const configuration = readConfiguration(
      { dataDir: options['dataDir'], config: options['config'] },
      terminal.env,
    )
    const call: Call = {
      args: parsed.args,
      options,
      terminal,
      // Only commands that ask the node need its directory.
      get client() {
        if (options['node'] !== undefined)
          return new ControlClient('', parseRemoteNode(options['node'], options['tokenFile']))
        const { dataDir } = configuration.settings.general
        if (dataDir) return new ControlClient(dataDir)
        throw faultsError(configuration)
      },
    }
    const isLocal = !queries.includes(command) && !/^(console|complete) /.test(command.usage)
    if (isLocal && options['node'] !== undefined)
      throw invalid(`"${command.usage}" works on this machine only: leave out --node`)
    isWell = (await command.run(call)) !== false
  })
  try {
    // Administrators of Asterisk are used to "asterisk -rx COMMAND".
    const [first = '', ...others] = args
    await parser.parseAsync(/^-(r[vx]*|x)$/.test(first) ? ['console', ...others] : args, {
      from: 'user',
    })
    return isWell ? 0 : 1
  } catch (error) {
    // The parser has printed the reason.
    if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : 2
    if (!(error instanceof Error)) throw error
    terminal.stderr.write(error.message.replaceAll(/^/gm, 'lampfield: ') + '\n')
    if (
      error instanceof LampfieldError &&
      (error.code === 'invalid-argument' || error.code === 'file-invalid')
    )
      return 2
    await delayRestart()
    return 1
  }
}

function createParser(
  { stdout, stderr }: Terminal,
  execute: (command: Command, parsed: Parser) => Promise<void>,
): Parser {
  const program = new Parser('lampfield')
    .description('Shares device states and message waiting between PBX servers, without a broker.')
    .version(
      `${version}\nNode.js ${process.versions.node}`,
      '--version',
      'print the versions of Lampfield and of its Node.js',
    )
    .configureHelp({ showGlobalOptions: true })
    .configureOutput({
      writeOut: (text) => stdout.write(text),
      writeErr: (text) => stderr.write(text.replace(/^error:/, 'lampfield:')),
    })
    .exitOverride()
  for (const [flag, text] of Object.entries(commonFlags)) program.option(flag, text)
  for (const command of [...commands, completeCommand, packageCommand]) {
    const { usage, help, options = {}, examples = [] } = command
    const [, group, own = usage] = /^(\w+) (\w.*)$/.exec(usage) ?? []
    const parent =
      group === undefined
        ? program
        : (program.commands.find((one) => one.name() === group) ?? program.command(group))
    const parsed = parent
      .command(own, { hidden: !commands.includes(command) })
      .summary(help.replace(/\.( .*)?$/, ''))
      .description(help)
    for (const [flag, text] of Object.entries(options)) parsed.option(flag, text)
    if (examples.length > 0)
      parsed.addHelpText(
        'after',
        `\nExamples:\n${examples.map((example) => `  lampfield ${example}`).join('\n')}`,
      )
    parsed.action(() => execute(command, parsed))
    if (parent !== program) parent.description(parent.commands.map((one) => one.name()).join(', '))
  }
  for (const [verb, remedy] of Object.entries(otherVerbs)) {
    const refuse = (): never => program.error(`error: unknown command '${verb}': ${remedy}`)
    program
      .command(verb, { hidden: true })
      .helpOption(false)
      .allowUnknownOption()
      .allowExcessArguments()
      .action(refuse)
  }
  return program
}

/** The Debian package calls it. */
const packageCommand: Command = {
  usage: 'package-files',
  help: 'Writes the files of the Debian package that depend on this machine.',
  options: { '--first': 'also the configuration, unless there is one' },
  run: async ({ options }) => writePackageFiles(options['first'] !== undefined),
}

/** Completion scripts call it. */
const completeCommand: Command = {
  usage: 'complete <line>',
  help: 'Prints what can stand at the end of a command line.',
  async run({ args: [line = ''], terminal, client }) {
    const words = line.split(/\s+/).slice(1)
    const directory = words[words.indexOf('--data-dir') + 1]
    const found = await complete(
      commands,
      words,
      words.includes('--data-dir') && directory ? new ControlClient(directory) : client,
    )
    terminal.stdout.write(
      found
        .filter(isHarmless)
        .map((word) => `${word}\n`)
        .join(''),
    )
  },
}
