/** Implements `lampfield status`, a one-screen summary of the cluster as one node sees it. */
import type { BridgeStatus } from '../../../pbx/bridge/bridge.ts'
import type { Member } from '../../api/schemas.ts'
import { loginUrlOf, readTokenFile } from '../../api/token.ts'
import { LampfieldError } from '../../../engine/model/error.ts'
import { formatConditions, type Condition, type Severity } from '../../../engine/model/condition.ts'
import { formatProblemLine, severityOf } from '../../user-io/severity.ts'
import { formatCount, formatDuration, colourize, type Output } from '../../user-io/terminal.ts'
import { query, type CommandContext, type Command } from '../command.ts'
import { fetchBridgeStatus, inspectSetup } from './health.ts'

/** The data behind `lampfield status`, which `--json` prints as is. */
interface StatusReport {
  readonly healthy: boolean
  readonly name: string
  readonly version: string
  readonly uptimeMs: number
  readonly cluster: string
  readonly joined: boolean
  /** Server names, grouped by status. The queried node is listed under `alive`. */
  readonly servers: Readonly<Record<'alive' | 'suspect' | 'dead' | 'left', readonly string[]>>
  readonly asterisk: Pick<BridgeStatus, 'asterisk' | 'connected' | 'standby' | 'link'> | null
  readonly devices: number
  readonly mailboxes: number
  readonly values: number
  readonly page: string | null
  /** The file with the HTTP token, if the node has generated it and runs on this machine. */
  readonly tokenFile: string | null
  /**
   * Messages about everything that needs attention: real alarms, problems that are normal shortly
   * after a start, and maintenance tasks for the administrator.
   */
  readonly alarms: readonly string[]
  readonly notes: readonly string[]
  /**
   * The same problems as in `alarms` and `notes`, as objects with a kind, a severity and a remedy.
   * An inspection that could not run is not a problem, and appears only in `notes`.
   */
  readonly conditions: readonly Condition[]
}

export const statusCommand: Command = query({
  usage: 'status',
  summary: 'Show this node, its cluster and all alarms',
  help: 'Shows this node, the servers of its cluster, the link to Asterisk, and each alarm with its remedy. Exits with 1 if anything needs attention. It queries only one node: "lampfield check" compares the states of all.',
  request: readStatus,
  show: formatStatus,
  isSuccess: ({ healthy }) => healthy,
})

async function readStatus(context: CommandContext): Promise<StatusReport> {
  const { client } = context
  const node = await client.request('getNode')
  const [members, channels, bridge] = await Promise.all([
    client.request('listMembers'),
    client.request('listChannels'),
    fetchBridgeStatus(client),
  ])

  const self = members.find(({ status }) => status === 'self')
  const keyCountOf = (name: string): number =>
    channels.find(({ channel }) => channel === name)?.keys ?? 0
  const namesWithStatus = (wantedStatus: Member['status']): string[] =>
    members.filter(({ status }) => status === wantedStatus).map(({ name }) => name)
  const servers = {
    alive: [node.name, ...namesWithStatus('alive')],
    suspect: namesWithStatus('suspect'),
    dead: [...namesWithStatus('dead'), ...node.missing],
    left: namesWithStatus('left'),
  }

  const setup = await inspectSetup(node, bridge, context)
  const conditions = [...node.conditions, ...setup.conditions]
  const notes = formatConditions(conditions.filter(({ severity }) => severity === 'note'))
  const alarms = formatConditions(conditions.filter(({ severity }) => severity !== 'note'))

  return {
    healthy: alarms.length === 0,
    name: node.name,
    version: node.version,
    uptimeMs: Math.max(0, Date.now() - Date.parse(node.startedAt)),
    cluster: node.cluster,
    joined: node.joined,
    servers,
    asterisk: bridge ?? null,
    devices: keyCountOf('device_state'),
    mailboxes: keyCountOf('mwi'),
    values: keyCountOf('shared_db'),
    page: self?.page ?? node.page,
    tokenFile: context.options.node === undefined ? (node.generatedTokenFile ?? null) : null,
    alarms,
    notes: [...notes, ...setup.unchecked],
    conditions,
  }
}

function formatStatus(status: StatusReport, output: Output): string {
  const joined = status.joined ? 'joined' : 'not joined yet'
  const fields = {
    Node: `${status.name}, Lampfield ${status.version}, up for ${formatDuration(status.uptimeMs)}`,
    Cluster: `${status.cluster}, ${joined}`,
    Servers: formatServers(status),
    Asterisk: formatAsteriskLink(status),
    Devices: status.devices.toLocaleString('en'),
    Mailboxes: status.mailboxes.toLocaleString('en'),
    Values: status.values.toLocaleString('en'),
    'Web UI': formatWebUi(status, output),
  }

  return [
    ...Object.entries(fields).map(([label, text]) => `${`${label}:`.padEnd(13)}${text}`),
    '',
    ...status.notes.map((note) => `note: ${note}`),
    ...status.alarms.map((alarm) => formatProblemLine(output, alarm, status.conditions)),
    status.healthy ? colourize(output, 'no alarms', 'green') : formatSummary(status),
  ].join('\n')
}

/** Only a terminal shows the token, because other output tends to end up in logs and mails. */
function formatWebUi({ page, tokenFile }: StatusReport, output: Output): string {
  if (page === null) return 'none (see the http setting)'
  if (tokenFile === null) return page

  const withoutToken = `${page} (the password is in ${tokenFile})`
  try {
    return output.isTTY === true ? loginUrlOf(page, readTokenFile(tokenFile)) : withoutToken
  } catch (error) {
    if (error instanceof LampfieldError) return withoutToken
    throw error
  }
}

function formatSummary({ alarms, conditions }: StatusReport): string {
  const countWithSeverity = (severity: Severity): number =>
    alarms.filter((message) => severityOf(message, conditions) === severity).length

  const parts = [
    countWithSeverity('alarm') === 0
      ? 'no alarms'
      : formatCount(countWithSeverity('alarm'), 'alarm'),
  ]
  if (countWithSeverity('pending') > 0) parts.push(`${countWithSeverity('pending')} pending`)
  if (countWithSeverity('maintenance') > 0) {
    parts.push(formatCount(countWithSeverity('maintenance'), 'maintenance task'))
  }
  return parts.join(', ')
}

function formatServers({ servers: { alive, ...notAlive } }: StatusReport): string {
  const notAliveSummaries = Object.entries(notAlive)
    .filter(([, names]) => names.length > 0)
    .map(([status, names]) => `${names.length} ${status} (${names.join(', ')})`)
  return [`${alive.length} alive`, ...notAliveSummaries].join(', ')
}

function formatAsteriskLink({ asterisk: bridge }: StatusReport): string {
  if (bridge === null) return 'not set up ("lampfield asterisk setup" connects it)'
  if (bridge.standby) return 'standby: it runs on the other server of the pair'
  return `${bridge.asterisk}, ${bridge.connected ? 'connected' : 'not connected'} (link: ${bridge.link})`
}
