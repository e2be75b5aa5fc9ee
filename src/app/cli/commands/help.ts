/** Defines how `lampfield --help` groups and orders the commands. */
import type { Command } from '../command.ts'

/**
 * Maps each heading in the help to the commands listed under it, identified by their first word.
 */
const commandsByHeading: Readonly<Record<string, readonly string[]>> = {
  'Monitor and troubleshoot:': [
    'status',
    'check',
    'members',
    'explain',
    'watch',
    'channels',
    'list',
    'bench',
  ],
  'Device states (BLF):': ['devices', 'get', 'set', 'unset', 'where', 'hints'],
  'Mailboxes (MWI) and shared values:': ['mailboxes', 'mwi', 'db'],
  'Set up a server:': ['start', 'asterisk', 'config', 'settings', 'systemd', 'backup'],
  'Add and remove servers:': ['invite', 'join', 'keygen', 'forget'],
}

export const otherCommandsHeading = 'Other commands:'

/** Help summaries for command groups such as `db`, which do nothing without a subcommand. */
export const parentSummaries: Readonly<Record<string, string>> = {
  mwi: 'Read or change the message counts of a mailbox',
  db: 'Read, change, import or export shared values',
  asterisk: 'Connect Asterisk, or show the link to it',
  config: 'Check the configuration, or print a sample',
}

export const mainHelpExamples = ['status', 'explain PJSIP/100', 'set Custom:night INUSE']

export const headingOf = (name: string): string =>
  Object.entries(commandsByHeading).find(([, names]) => names.includes(name))?.[0] ??
  otherCommandsHeading

export function sortForHelp(commands: readonly Command[]): Command[] {
  const grouped = Object.values(commandsByHeading)
    .flat()
    .flatMap((name) => commands.filter(({ usage }) => usage.split(' ')[0] === name))
  return [...grouped, ...commands.filter((command) => !grouped.includes(command))]
}

export const formatExamples = (examples: readonly string[]): string =>
  ['', 'Examples:', ...examples.map((example) => `  lampfield ${example}`)].join('\n')
