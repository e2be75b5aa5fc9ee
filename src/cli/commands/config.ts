/** The commands for the configuration file: `lampfield config`. */
import { existsSync } from 'node:fs'
import { readTokenFile } from '../../control/token.ts'
import type { Finding } from '../configuration/conf-file.ts'
import {
  configurationFile,
  findingLines,
  readConfiguration,
  sampleConf,
  type SettingView,
} from '../configuration/configuration.ts'
import type { Settings } from '../configuration/settings.ts'
import { hookFault } from '../daemon/hook-file.ts'
import { paint } from '../terminal.ts'
import type { Command } from './command.ts'

export const configCommands: readonly Command[] = [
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
function hookFaults({ hooks }: Settings, views: readonly SettingView[]): Finding[] {
  const programs: Record<string, string | undefined> = {
    'hooks.on_change': hooks.onChange,
    'hooks.on_alarm': hooks.onAlarm,
  }
  return views.flatMap(({ name, source }) => {
    const program = programs[name]
    const fault = program === undefined ? undefined : hookFault(program)
    return fault === undefined ? [] : [{ source, sentence: `${program} cannot run: ${fault}` }]
  })
}
