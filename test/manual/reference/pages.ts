/** Generates the daemon's reference pages from its tables of commands, settings and alarms. */
import { problemKinds } from '../../../src/pbx/bridge/problems.ts'
import { allSettings } from '../../../src/app/daemon/configuration/configuration.ts'
import { commonFlags } from '../../../src/app/cli/command.ts'
import { consoleCommands } from '../../../src/app/cli/commands/console.ts'
import { commands, nodeQueryCommands } from '../../../src/app/cli/program.ts'
import { severities } from '../../../src/engine/model/condition.ts'
import { conditionKinds } from '../../../src/app/user-io/conditions.ts'
import {
  escapeMarkdown,
  formatList,
  formatPage,
  formatTable,
  inlineCode,
  wrap,
} from './markdown.ts'

const formatFlags = (flags: Readonly<Record<string, string>>): string =>
  formatList(
    Object.entries(flags).map(
      ([flag, meaning]) => `${inlineCode(flag)}: ${escapeMarkdown(meaning)}`,
    ),
  )

/** Formats the flags of `start`, without those that the page of the settings describes. */
function formatStartFlags(flags: Readonly<Record<string, string>>): string {
  const settingFlags = allSettings.map(({ key }) => `--${key.replaceAll('_', '-')}`)
  const otherFlags = Object.entries(flags).filter(
    ([flag]) => !settingFlags.includes(flag.split(' ')[0]!),
  )
  return `${formatFlags(Object.fromEntries(otherFlags))}
- a flag for each [setting](settings.md#general) of \`[general]\`, such as \`--key-file <file>\` for \`key_file\``
}

export function commandsPage(): string {
  return formatPage(
    'Commands',
    wrap(`Most commands query the node that runs on this machine, and must run as root or as its user. The exit code is 0, 1 if there is
      a problem, or 2 for a usage error. Every command takes these flags:`),
    formatFlags(commonFlags),
    ...commands.flatMap(({ usage, help, options = {}, examples = [] }) => [
      `## ${inlineCode(usage)}`,
      wrap(escapeMarkdown(help)),
      usage === 'start' ? formatStartFlags(options) : formatFlags(options),
      examples.length === 0
        ? ''
        : ['```sh', ...examples.map((example) => `lampfield ${example}`), '```'].join('\n'),
    ]),
    ...formatConsoleCommands(),
  )
}

function formatConsoleCommands(): string[] {
  const otherNames = nodeQueryCommands.map(({ usage }) => usage.replace(/ [<[].*/, ''))
  return [
    '## Console commands',
    "`lampfield console` and `lampfield -rx` accept these commands in Asterisk's syntax:",
    formatTable(
      ['command', 'purpose'],
      consoleCommands.map(({ usage, help }) => [inlineCode(usage), escapeMarkdown(help)]),
    ),
    wrap(
      `They also accept these regular commands: ${otherNames.toSorted().map(inlineCode).join(', ')}.`,
    ),
  ]
}

const rankOfSeverity = ({ severity }: { severity: string }): number =>
  Object.keys(severities).indexOf(severity)

export function alarmsPage(): string {
  return formatPage(
    'Alarms',
    wrap(`A node keeps one list of its health conditions. \`lampfield status\`, \`lampfield check\`, the web UI, the metric
      \`lampfield_condition\`, the hook \`on_alarm\` and the log all present that list.`),
    formatTable(
      ['kind', 'severity', 'meaning', 'remedy'],
      Object.entries(conditionKinds)
        .toSorted(([, a], [, b]) => rankOfSeverity(a) - rankOfSeverity(b))
        .map(([kind, { severity, meaning, remedy }]) => [
          inlineCode(kind),
          severity,
          escapeMarkdown(meaning),
          kind === 'asterisk'
            ? 'See [Problems with Asterisk](#problems-with-asterisk).'
            : escapeMarkdown(remedy),
        ]),
    ),
    '## Problems with Asterisk',
    wrap(
      `The alarm \`asterisk\` reports one of the following problems. \`lampfield status\` prints the message and the remedy.
      With \`--json\`, it also prints the subject.`,
    ),
    formatTable(
      ['subject', 'meaning', 'remedy'],
      Object.entries(problemKinds).map(([subject, { meaning, remedy }], index, rows) => [
        inlineCode(subject),
        escapeMarkdown(meaning),
        remedy === rows[index - 1]?.[1].remedy ? 'As above.' : escapeMarkdown(remedy),
      ]),
    ),
    '## Severities',
    formatTable(
      ['severity', 'meaning', '`status` exits with', '`check` exits with'],
      Object.entries(severities).map(([name, { meaning, failsCheck }]) => [
        name,
        meaning,
        name === 'note' ? '0' : '1',
        failsCheck ? '1' : '0',
      ]),
    ),
    wrap(`The metric \`lampfield_alarms\` counts only conditions with the severity alarm. The hook \`on_alarm\` runs for those,
      and also for \`unheard\`. A condition is pending while a node that has just
      started waits for its initial sync, for its Asterisk, or for another server, such as the main server of a warm spare.
      If such a condition was already an alarm before the restart, it becomes an alarm again as soon as the node has joined.`),
  )
}

export function settingsPage(): string {
  return formatPage(
    'Settings',
    wrap(`Settings are in \`/etc/lampfield/lampfield.conf\`, as \`name = value\` below their section. A comment begins with \`;\`. An
      environment variable overrides the file. A setting of \`[general]\` is also a flag of \`lampfield start\`, which overrides both: \`key_file\`
      is \`--key-file\`. A list can span several lines. A path is relative to the directory of the file.
      A change needs a restart, unless the setting is marked as reloadable.`),
    ...[...new Set(allSettings.map(({ section }) => section))].flatMap((section) => [
      `## [${section}]`,
      formatList(
        allSettings
          .filter((row) => row.section === section)
          .map(({ key, placeholder, isList, defaultText, help, isReloadable, envVariable }) => {
            const properties = [
              ...(isList ? ['list'] : []),
              `default ${inlineCode(defaultText)}`,
              ...(isReloadable ? ['reloadable'] : []),
              inlineCode(envVariable),
            ]
            return `${inlineCode(`${key} = ${placeholder}`)} (${properties.join(', ')}): ${escapeMarkdown(help)}`
          }),
      ),
    ]),
  )
}

/** The OpenAPI document repeats this sentence for every path parameter. The page states it once. */
const slashNote = / ?A slash [^.]*%2F\./

function formatParameter({ name, description = '', schema }: any): string {
  const defaultNote =
    schema.default === undefined ? '' : ` (default ${inlineCode(String(schema.default))})`
  const meaning = escapeMarkdown(description.replace(slashNote, ''))
  return `${inlineCode(name)}${defaultNote}${meaning === '' ? '' : `: ${meaning}`}`
}

export function httpPage({ paths }: any): string {
  const routes = Object.entries<any>(paths).flatMap(([path, methods]) =>
    Object.entries<any>(methods).flatMap(([method, { summary, parameters = [] }]) => [
      wrap(`${inlineCode(`${method.toUpperCase()} ${path}`)}: ${escapeMarkdown(summary)}`, '- '),
      ...parameters.map((parameter: any) => wrap(formatParameter(parameter), '  - ')),
    ]),
  )
  return formatPage(
    'HTTP',
    wrap(`A node serves these routes at the address of its setting \`http\`: see [The web UI](../web-ui.md). Every route but the probes
      needs the token, as a bearer token or as the password. Parameters are in the query or in the body. Names and shapes follow the REST
      interface of Asterisk, and \`/api/v1/openapi.json\` of a running node describes every response.
      In \`{name}\`, a slash can be written as it is or as \`%2F\`.`),
    wrap(`A body is JSON or form data, in UTF-8 or in the \`charset\` of its \`Content-Type\`. A body that is declared as Latin-1 but is valid
      UTF-8 is read as UTF-8. An empty body, and \`null\` for an optional parameter, are the same as none. Send a shared value as a string:
      a number that would be rounded is refused.`),
    wrap(`\`GET /api/v1/db/{name}\` returns an \`ETag\`, which the body repeats as \`version\`. Send it as \`If-Match\` when you set or delete that key, and the node responds with 412
      if it has received another write in the meantime. With \`If-None-Match: *\`, it responds with 412 if the key exists. Each node checks
      its own copy, so of two simultaneous writes on different servers, the later one still wins.`),
    routes.join('\n'),
  )
}

export function metricsPage(exposition: string): string {
  const metrics = [...exposition.matchAll(/^# HELP (lampfield_\w+) (.*)\n# TYPE \w+ (\w+)/gm)]
  return formatPage(
    'Metrics',
    wrap(`\`/metrics\` serves these metrics, and the usual \`process_\` and \`nodejs_\` ones, which count from the first scrape. Metrics about another server have the labels \`member\`
      and \`entity\`. The Asterisk metrics exist only while the bridge is on. [Monitoring](../monitoring.md#prometheus) has rules for alerts.`),
    formatList(
      metrics
        .map(([, name, help, type]) => `${inlineCode(name!)} (${type}): ${escapeMarkdown(help)}`)
        .toSorted(),
    ),
  )
}
