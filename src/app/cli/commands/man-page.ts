/** Generates the `lampfield(1)` man page from the command definitions. */
import type { Command } from '../command.ts'
import { systemConfFile } from '../../daemon/configuration/configuration.ts'

/** Returns the source of the man page, as roff with the man(7) macros. */
export function formatManPage(commands: readonly Omit<Command, 'run'>[], version: string): string {
  const commandSections = commands.flatMap(({ usage, help, options = {}, examples = [] }) => [
    `.SS ${escapeRoff(`lampfield ${usage}`)}`,
    escapeRoff(help),
    ...Object.entries(options).flatMap(([flag, flagHelp]) => [
      '.TP',
      `.B ${escapeRoff(flag)}`,
      escapeRoff(flagHelp),
    ]),
    ...(examples.length === 0
      ? []
      : [
          '.P',
          'Examples:',
          '.EX',
          ...examples.map((example) => escapeRoff(`  lampfield ${example}`)),
          '.EE',
        ]),
  ])
  return `.TH LAMPFIELD 1 "" "Lampfield ${version}"
.SH NAME
lampfield \\- shares device states and message waiting between PBX servers
.SH SYNOPSIS
.B lampfield
.RI [ "command" "] [" "options" ]
.SH DESCRIPTION
Every PBX server runs one node. The nodes find each other, and a busy\\-lamp field on any server shows the combined state of all servers.
Most commands query the running node that uses the same data directory, which
.B \\-\\-data\\-dir
chooses.
.SH COMMANDS
${commandSections.join('\n')}
.SH FILES
.TP
.I ${systemConfFile}
The configuration. "lampfield config sample" prints all settings with their meaning.
.TP
.I /var/lib/lampfield
The data directory of the service.
.SH EXIT STATUS
0, 1 if there is a problem, or 2 for a usage error.
`
}

/** Escapes a line of text so that roff prints it literally instead of interpreting it as markup. */
const escapeRoff = (line: string): string =>
  line
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replace(/^(?=[.'])/, '\\&')
