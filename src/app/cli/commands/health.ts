/** The diagnostic commands `check`, `bench`, `settings` and `asterisk status`. */
import type { BridgeStatus } from '../../../pbx/bridge/bridge.ts'
import type { ApiClient } from '../../api/client/client.ts'
import { ifNotFound } from '../../api/client/fallbacks.ts'
import { timeoutMsOf } from '../../api/route-table.ts'
import type { Check, NodeInfo } from '../../api/schemas.ts'
import { formatConditions, severities, type Condition } from '../../../engine/model/condition.ts'
import { conditionKinds } from '../../user-io/conditions.ts'
import { parseWholeNumber } from '../../daemon/configuration/value-parsers.ts'
import { formatProblemLine, severityOf } from '../../user-io/severity.ts'
import { colourize, formatTable, type Output } from '../../user-io/terminal.ts'
import { query, type CommandContext, type Command } from '../command.ts'
import { findPendingRestart } from '../release.ts'

/**
 * The timeout of `bench` grows by this much for each test change. The daemon first times a sync with
 * the other servers, and then waits up to two seconds for them to acknowledge the change.
 */
const timeoutPerTestChangeMs = 5000

export const healthCommands: readonly Command[] = [
  query({
    usage: 'check',
    summary: 'Compare states with all other servers',
    help: 'Compares the cluster state with all other servers. Exits with 1 if one of them differs, is dead or does not answer, or if there is an alarm.',
    options: {
      '--others <number>':
        'also exit with 1 unless this many other servers agree, or are alive behind a relay',
    },
    examples: ['check --others 2'],
    request: runCheck,
    show: formatCheck,
    isSuccess: ({ agreed }) => agreed,
  }),
  query({
    usage: 'bench',
    summary: 'Measure the latency to each server',
    help: 'Measures how long a change takes to reach each connected server. The test changes no device or value. RTT is the round-trip time of a request without a change, for comparison.',
    options: { '--changes <number>': 'the number of changes to measure (default: 20)' },
    request({ client, options }) {
      const changes = parseWholeNumber(options.changes ?? '20', 1, 1000)
      const timeoutMs = timeoutMsOf('timeRoundTrips') + changes * timeoutPerTestChangeMs
      return client.request('timeRoundTrips', { query: { changes }, timeoutMs })
    },
    show: ({ changes, members }, output) =>
      members.length === 0
        ? 'no other server is connected'
        : formatTable(output, members, {
            SERVER: ({ name }) => name,
            ENTITY: ({ entity }) => entity,
            'RTT MEDIAN': ({ questionMs }) => formatQuantile(questionMs, 0.5),
            'CHANGE MEDIAN': ({ changeMs }) => formatQuantile(changeMs, 0.5),
            'CHANGE P95': ({ changeMs }) => formatQuantile(changeMs, 0.95),
            ACKNOWLEDGED: ({ changeMs }) => `${changeMs.length} of ${changes}`,
          }),
    isSuccess: ({ changes, members }) =>
      members.every(({ changeMs }) => changeMs.length === changes),
  }),
  query({
    usage: 'settings',
    summary: 'List the settings of the running node',
    help: 'Lists the settings of the running node, and where each one comes from.',
    request: ({ client }) => client.request('listSettings'),
    show: (settings, output) =>
      formatTable(output, settings, {
        SETTING: ({ name }) => name,
        VALUE: ({ value }) => String(value),
        SOURCE: ({ source }) => source,
      }),
  }),
  query({
    usage: 'asterisk status',
    summary: 'Show the link to Asterisk',
    help: 'Shows the connection to the Asterisk on this machine. Exits with 1 if there is a problem. When run as root, it also looks for the cause in the Asterisk configuration.',
    async request({ client, options, terminal }) {
      const { readAsteriskStatus } = await import('./on-demand.ts')
      return readAsteriskStatus(client, options, terminal.env)
    },
    show: ({ problems, unchecked = [], ...status }, output) =>
      [
        ...Object.entries(status).map(
          ([name, value]) =>
            `${name.replaceAll(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)}: ${value ?? 'unknown'}`,
        ),
        ...problems.map((problem) => colourize(output, `problem: ${problem}`, 'red')),
        ...unchecked.map((message) => colourize(output, `note: ${message}`, 'yellow')),
      ].join('\n'),
    isSuccess: ({ problems }) => problems.length === 0,
  }),
]

/** Fetches the status of the node's bridge, or undefined if the node has none. */
export function fetchBridgeStatus(client: ApiClient): Promise<BridgeStatus | undefined> {
  return client.request('getAsterisk').catch(ifNotFound(undefined)) as Promise<never>
}

/**
 * Inspects Asterisk's configuration and the installed release. Returns the problems found as
 * conditions, and a message for each inspection that could not run. This check runs in the CLI
 * because the daemon's user normally cannot read Asterisk's files.
 */
export async function inspectSetup(
  node: NodeInfo,
  bridge: BridgeStatus | undefined,
  { client, options, terminal }: CommandContext,
): Promise<{ conditions: Condition[]; unchecked: readonly string[] }> {
  const { findSetupAdvice } = await import('./on-demand.ts')
  const { symptoms, unchecked } = await findSetupAdvice(client, bridge, options, terminal.env)
  if (options.node === undefined) symptoms.push(...findPendingRestart(node))

  const conditions = symptoms.map(({ kind, subject = '', severity, message, remedy }) => ({
    kind,
    subject,
    severity: severity ?? conditionKinds[kind].severity,
    entity: node.entity,
    server: node.name,
    message,
    remedy: remedy ?? conditionKinds[kind].remedy,
  }))
  return { conditions, unchecked }
}

/**
 * The result of `lampfield check`. The node's check report describes each problem only as text. The
 * added `conditions` list has the problems in structured form, so that the CLI can look up their
 * severity.
 */
interface CheckResult extends Check {
  readonly conditions: readonly Condition[]
  /** Returns the check result for the `--json` output, which leaves out the `conditions` field. */
  toJSON(): Check
}

async function runCheck(
  context: CommandContext<{ readonly others?: string }>,
): Promise<CheckResult> {
  const { client, options } = context
  const report = await client.request('check')
  // Query the node only after the check, which waits for a starting node to become ready. An
  // earlier query could return problems that only exist during startup.
  const [node, bridge] = await Promise.all([client.request('getNode'), fetchBridgeStatus(client)])

  const requiredCount = parseWholeNumber(options.others ?? '0', 0, 1000)
  const quorumProblems = await findQuorumProblems(report, requiredCount, client)

  const setup = await inspectSetup(node, bridge, context)
  const setupAlarms = setup.conditions.filter(({ severity }) => severities[severity].failsCheck)
  const setupNotes = setup.conditions.filter((condition) => !setupAlarms.includes(condition))
  const problems = [...formatConditions(setupAlarms), ...quorumProblems]

  const check = {
    ...report,
    notes: [...report.notes, ...formatConditions(setupNotes), ...setup.unchecked],
    agreed: report.agreed && problems.length === 0,
    alarms: [...new Set([...report.alarms, ...problems])],
  }
  return {
    ...check,
    conditions: [...node.conditions, ...setup.conditions],
    toJSON: () => check,
  }
}

/**
 * Applies `check --others N`. A live server behind a relay cannot be compared, but counts towards N,
 * because its states do reach this node.
 */
async function findQuorumProblems(
  report: Check,
  requiredCount: number,
  client: ApiClient,
): Promise<string[]> {
  const agreeingCount = report.members.filter(({ verdict }) => verdict === 'agrees').length
  if (agreeingCount >= requiredCount) return []

  const relayedCount = await countRelayed(report, client)
  if (agreeingCount + relayedCount >= requiredCount) return []

  const problem = `${requiredCount} other servers should agree, ${agreeingCount} did`
  return [
    relayedCount === 0
      ? problem
      : `${problem}, and ${relayedCount} behind a relay could not be compared`,
  ]
}

async function countRelayed({ members }: Check, client: ApiClient): Promise<number> {
  const unreachable = members.filter(({ verdict }) => verdict === 'unreachable')
  if (unreachable.length === 0) return 0

  const relayed = (await client.request('listMembers')).filter(
    ({ entity, name, status, connected }) =>
      status === 'alive' &&
      !connected &&
      unreachable.some((checked) => checked.entity === entity && checked.name === name),
  )
  return relayed.length
}

function formatCheck(result: CheckResult, output: Output): string {
  const { agreed, members, alarms, notes, conditions } = result
  return [
    ...members.flatMap(({ name, entity, verdict, findings }) => [
      `${name} (${entity}) ${colourize(output, verdict)}`,
      ...findings.map((finding) => `  ${finding}`),
    ]),
    // Print the alarms of the check report. If the check passed, label them as notes: the only
    // possible alarm is then that no other server was discovered, which is normal for a single
    // server.
    ...alarms.map((alarm) =>
      agreed ? `note: ${alarm}` : formatProblemLine(output, alarm, conditions),
    ),
    // Print the notes of the check report. A note about a maintenance task gets a label of its own,
    // because the administrator has to act although the check does not fail.
    ...notes.map((note) =>
      severityOf(note, conditions) === 'maintenance'
        ? formatProblemLine(output, note, conditions)
        : `note: ${note}`,
    ),
    formatConclusion(result),
  ].join('\n')
}

/** Formats the summary that `lampfield check` prints as its last line. */
function formatConclusion({ agreed, members, conditions }: CheckResult): string {
  if (members.length === 0) {
    const kinds = conditions.map(({ kind }) => kind)
    if (kinds.includes('alone')) return 'no other server can be reached'
    return kinds.includes('server-left') ? 'no other server is running' : 'no other server is known'
  }
  if (!agreed) return 'not all is well'

  const names = members.filter(({ verdict }) => verdict === 'unreachable').map(({ name }) => name)
  if (names.length === 0) return 'all agree'
  const subject = names.length === 1 ? `${names[0]} was` : `${names.length} servers were`
  return `no difference found, but ${subject} not compared`
}

function formatQuantile(durationsMs: readonly number[], fraction: number): string {
  const durationMs = durationsMs.toSorted((a, b) => a - b)[
    Math.ceil(fraction * durationsMs.length) - 1
  ]
  return durationMs === undefined ? '-' : `${durationMs.toFixed(1)} ms`
}
