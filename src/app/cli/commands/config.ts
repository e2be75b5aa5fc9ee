/**
 * The `lampfield config` commands, which print a sample lampfield.conf and check a configuration
 * file for errors.
 */
import {
  findConfigFile,
  systemConfFile,
  formatProblemLines,
  readConfiguration,
  formatSampleConf,
} from '../../daemon/configuration/configuration.ts'
import { colourize } from '../../user-io/terminal.ts'
import { command, type Command } from '../command.ts'
import { isWindows } from '../../user-io/platform.ts'

export const configCommands: readonly Command[] = [
  command({
    usage: 'config sample',
    scope: 'local',
    summary: 'Print a sample configuration file',
    help: 'Prints a configuration file with all settings, their meaning and their defaults.',
    examples: ['config sample > lampfield.conf'],
    run: async ({ terminal }) => void terminal.stdout.write(formatSampleConf()),
  }),
  command({
    usage: 'config check [file]',
    scope: 'local',
    summary: 'Check a configuration file for errors',
    help: 'Reports the errors in a configuration file, and exits with 1 if there are any. Errors include settings that the node would reject or disable when it starts on this machine. Only the first 20 are printed, unless you use --json. The file can also be an old ais.conf or res_corosync.conf.',
    options: { '--json': 'print JSON' },
    examples: ['config check', 'config check /etc/asterisk/res_corosync.conf'],
    async run({ args: [file], options: { json, dataDir }, terminal: { env, stdout } }) {
      const { findMoveProblems, findStartErrors } = await import('./on-demand.ts')
      const configuration = readConfiguration({ config: file, dataDir }, env)
      const move = await findMoveProblems(configuration)
      const warnings = configuration.warnings.concat(move.warnings ?? [])
      const errors = configuration.errors.concat(
        await findStartErrors(configuration),
        move.errors ?? [],
      )
      const checkedFile = findConfigFile({ config: file }, env)
      const defaultFile = isWindows() ? 'default configuration file on Windows' : systemConfFile
      const successMessage =
        checkedFile !== undefined
          ? `${checkedFile} is correct\n`
          : `there is no ${defaultFile}: a node uses the defaults\n`
      const problems = [
        ...errors.map((error) => ({ severity: 'fault', ...error })),
        ...warnings.map((warning) => ({ severity: 'warning', ...warning })),
      ]
      const lines = [
        ...formatProblemLines(errors, 'error', (message) => colourize(stdout, message, 'red')),
        ...formatProblemLines(warnings, 'warning', (message) =>
          colourize(stdout, message, 'yellow'),
        ),
      ].map((line) => `${line}\n`)
      stdout.write(
        json === undefined
          ? lines.join('') || successMessage
          : `${JSON.stringify(problems, undefined, 2)}\n`,
      )
      return errors.length === 0
    },
  }),
]
