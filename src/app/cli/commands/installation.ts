/**
 * Defines the CLI commands that connect this server to its cluster (`invite`, `join`, `keygen`), to
 * Asterisk (`asterisk setup`, `asterisk config`) and to systemd. The larger ones are implemented in
 * `src/app/setup`.
 */
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { CommandError } from '../../user-io/command-error.ts'
import { printWarning } from '../../user-io/terminal.ts'
import {
  configurationError,
  readConfiguration,
  readDataDirectory,
  systemConfFile,
} from '../../daemon/configuration/configuration.ts'
import { defaultDataDirectory } from '../../daemon/configuration/data-directory.ts'
import { bridgeSettingsOf } from '../../daemon/configuration/settings.ts'
import { formatSystemdUnit, unitAccessWarning } from '../../daemon/systemd.ts'
import { invalidArgument } from '../../../engine/model/error.ts'
import { generateKeyFile } from '../../../engine/model/key-file.ts'
import { command, type Command } from '../command.ts'

export const configFlag = {
  '--config <file>': `the configuration file (default: ${systemConfFile}, if it exists)`,
}

export const installationCommands: readonly Command[] = [
  command({
    usage: 'invite',
    scope: 'local',
    insteadOnWindows: 'use "lampfield keygen FILE", and start each node with --key-file FILE',
    summary: 'Print an invitation for other servers',
    help: 'Prints the invitation with which other servers join this cluster. It contains the cluster key. On a server, it also saves a generated key beside the configuration file.',
    options: {
      ...configFlag,
      '--address <host>':
        'the address at which other servers reach this one, if it is a host name or this server is behind NAT',
      '--yes': 'has no effect, because this command needs no confirmation',
    },
    examples: ['invite', 'invite --address pbx1.example.com'],
    async run(context) {
      const { invite } = await import('./on-demand.ts')
      return invite(context)
    },
  }),
  command({
    usage: 'join [line...]',
    scope: 'local',
    insteadOnWindows: 'copy the key file of the cluster, and start the node with --key-file FILE',
    summary: 'Join a cluster with an invitation',
    help: 'Joins a cluster with the invitation that "lampfield invite" printed. Without an argument it reads the invitation from standard input, where other users cannot see it. It writes the key and the settings, restarts the node, and exits with 1 if it reaches no other server. For an ordinary user without a configuration file, it only writes the key to ~/.lampfield.key.',
    options: {
      ...configFlag,
      '--yes': 'do not ask before leaving a cluster that has another key',
      '--set-aside': 'join without the shared values, switches and deletions of this server',
      '--merge': 'bring them along, where they replace older values of the cluster',
    },
    examples: ['join', 'join < invitation.txt'],
    async run(context) {
      const { join } = await import('./on-demand.ts')
      return join(context)
    },
  }),
  command({
    usage: 'keygen <file>',
    scope: 'local',
    summary: 'Generate a cluster key',
    help: 'Writes a new cluster key to a file, to be used as key_file on all servers. "lampfield invite" and "lampfield join" do this automatically.',
    examples: ['keygen /etc/lampfield/cluster.key'],
    async run({ args: [file], terminal }) {
      // Never overwrite an existing key, because a new key would lock this server out of its
      // cluster.
      if (existsSync(file)) {
        throw new CommandError(
          `${file} exists, and a key is never overwritten: give another name, or move the file away`,
        )
      }
      try {
        mkdirSync(dirname(resolve(file)), { recursive: true })
        writeFileSync(file, generateKeyFile(), { flag: 'wx', mode: 0o600 })
      } catch (cause) {
        throw new CommandError(
          `${file} cannot be written (${(cause as Error).message}): choose another path`,
          { cause },
        )
      }
      terminal.stdout.write(`${resolve(file)} has a new cluster key\n`)
    },
  }),
  command({
    usage: 'asterisk setup',
    scope: 'local',
    insteadOnWindows: 'run it on the server of Asterisk',
    summary: 'Connect the local Asterisk to this node',
    help: 'Connects the Asterisk on this machine with its node, and reports whether hints are shared. If no states are exchanged afterwards, it restores all files. It is safe to run again at any time.',
    options: {
      ...configFlag,
      '--dry-run': 'only show the plan',
      '--yes': 'do not ask for confirmation',
      '--undo': 'revert the changes that the setup made',
    },
    async run(context) {
      const { setUpAsterisk } = await import('./on-demand.ts')
      return setUpAsterisk(context)
    },
  }),
  command({
    usage: 'asterisk config',
    scope: 'local',
    summary: 'Print the sections for pjsip.conf',
    help: 'Prints the part of pjsip.conf that connects the Asterisk on this machine with its node.',
    options: configFlag,
    examples: ['asterisk config > /etc/asterisk/pjsip_lampfield.conf'],
    async run({ options, terminal }) {
      const configuration = readConfiguration(options, terminal.env)
      if (configuration.errors.length > 0) throw configurationError(configuration)

      const { findUnwritableSettings, formatPjsipConf } = await import('./on-demand.ts')
      const settings = bridgeSettingsOf(configuration.settings)
      const problems = findUnwritableSettings(settings)
      if (problems.length > 0) throw invalidArgument(problems.join('\n'))
      terminal.stdout.write(formatPjsipConf(settings))
    },
  }),
  command({
    usage: 'systemd',
    scope: 'local',
    insteadOnWindows: 'on Windows, run "lampfield start" in a terminal',
    summary: 'Print a systemd unit',
    help: 'Prints a systemd unit that runs the daemon as a service.',
    options: {
      ...configFlag,
      '--user <name>': 'the user that the service runs as (default: lampfield)',
    },
    examples: ['systemd > /etc/systemd/system/lampfield.service'],
    async run({ options: { config, dataDir, user = 'lampfield' }, terminal }) {
      terminal.stdout.write(
        formatSystemdUnit(user, config === undefined ? undefined : resolve(config)),
      )

      if (dataDir !== undefined && !isConfiguredDataDirectory(dataDir, config)) {
        const remedy =
          'set data_dir in the configuration file, and add it to ReadWritePaths= of the unit'
        printWarning(terminal, `the unit does not use --data-dir: ${remedy}`)
      }

      const warning = unitAccessWarning(user)
      if (warning !== undefined) printWarning(terminal, warning)
    },
  }),
]

/** The file need not exist yet, because a unit can be written first. */
function isConfiguredDataDirectory(directory: string, config: string = systemConfFile): boolean {
  try {
    const configured = existsSync(config)
      ? readDataDirectory({ config }, {})
      : defaultDataDirectory()
    return configured === resolve(directory)
  } catch {
    // The unit does not depend on the file's contents, so it is printed despite their errors.
    return false
  }
}
