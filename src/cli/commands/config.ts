/** The commands for the configuration file: `lampfield config`. */
import { existsSync } from 'node:fs'
import {
  configurationFile,
  findingLines,
  readConfiguration,
  sampleConf,
} from '../configuration/configuration.ts'
import { paint } from '../terminal.ts'
import { command, type Command } from '../command.ts'

export const configCommands: readonly Command[] = [
  command({
    usage: 'config sample',
    scope: 'local',
    summary: 'Print a sample configuration file',
    help: 'Prints a configuration file with all settings, their meaning and their defaults.',
    examples: ['config sample > lampfield.conf'],
    run: async ({ terminal }) => void terminal.stdout.write(sampleConf()),
  }),
  command({
    usage: 'config check [file]',
    scope: 'local',
    summary: 'Check a configuration file for errors',
    help: 'Reports the errors in a configuration file, and exits with 1 if there are any. They include settings that a start on this machine would reject or disable. It prints 20 and counts the others; --json has all. It also reads an old ais.conf or res_corosync.conf.',
    options: { '--json': 'print JSON' },
    examples: ['config check', 'config check /etc/asterisk/res_corosync.conf'],
    async run({ args: [file], options: { json }, terminal: { env, stdout } }) {
      const { startFaults } = await import('./on-demand.ts')
      const configuration = readConfiguration({ config: file }, env)
      const { warnings } = configuration
      const faults = [...configuration.faults, ...(await startFaults(configuration))]
      const checked = configurationFile({ config: file }, env)
      const correct = existsSync(checked)
        ? `${checked} is correct\n`
        : `there is no ${checked}: a node uses the defaults\n`
      const findings = [
        ...faults.map((fault) => ({ severity: 'fault', ...fault })),
        ...warnings.map((warning) => ({ severity: 'warning', ...warning })),
      ]
      const lines = [
        ...findingLines(faults, 'error', (message) => paint(stdout, message, 'red')),
        ...findingLines(warnings, 'warning', (message) => paint(stdout, message, 'yellow')),
      ].map((line) => `${line}\n`)
      stdout.write(
        json === undefined
          ? lines.join('') || correct
          : `${JSON.stringify(findings, undefined, 2)}\n`,
      )
      return faults.length === 0
    },
  }),
]
