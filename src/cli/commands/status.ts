/** `lampfield status`: the cluster on one screen, as one node sees it. */
import type { BridgeStatus } from '../../asterisk/bridge.ts'
import type { Member } from '../../control/schemas.ts'
import { sentencesOf, type Condition, type Severity } from '../../model/condition.ts'
import { problemLine, severityOf } from '../severity.ts'
import { counted, durationText, paint, type Output } from '../terminal.ts'
import { query, type Call, type Command } from '../command.ts'
import { conditionsOf07 } from './compat-0.7.ts'
import { bridgeStatus, setupConditions } from './health.ts'

/** The output of `--json`. */
interface Status {
  readonly healthy: boolean
  readonly name: string
  readonly version: string
  readonly uptimeMs: number
  readonly cluster: string
  /** Null: releases up to 0.6 do not report it. */
  readonly joined: boolean | null
  readonly keyed: boolean
  /** The names of the servers. This one is among those that are alive. */
  readonly servers: Readonly<Record<'alive' | 'suspect' | 'dead' | 'left', readonly string[]>>
  readonly asterisk: Pick<BridgeStatus, 'asterisk' | 'connected' | 'standby' | 'link'> | null
  readonly devices: number
  readonly mailboxes: number
  readonly values: number
  readonly page: string | null
  /** All that needs attention, including pending conditions and maintenance. */
  readonly alarms: readonly string[]
  readonly notes: readonly string[]
  /** The alarms and notes as data. */
  readonly conditions: readonly Condition[]
}

export const statusCommand: Command = query({
  usage: 'status',
  summary: 'Show this node, its cluster and all alarms',
  help: 'Shows this node, the servers of its cluster, the link to Asterisk, and each alarm with its remedy. Exits with 1 if anything needs attention. It queries only one node: "lampfield check" compares the states of all.',
  request: readStatus,
  show: statusText,
  isSuccess: ({ healthy }) => healthy,
})

async function readStatus(call: Call): Promise<Status> {
  const { client } = call
  const node = await client.node()
  const [members, channels, bridge] = await Promise.all([
    client.members(),
    client.channels(),
    bridgeStatus(client),
  ])

  const self = members.find(({ status }) => status === 'self')
  const keyCountOf = (name: string): number =>
    channels.find(({ channel }) => channel === name)?.keys ?? 0
  const namesOf = (wanted: Member['status']): string[] =>
    members.filter(({ status }) => status === wanted).map(({ name }) => name)
  const servers = {
    alive: [node.name, ...namesOf('alive')],
    suspect: namesOf('suspect'),
    dead: [...namesOf('dead'), ...(node.missing ?? [])],
    left: namesOf('left'),
  }

  const conditions = [
    ...(node.conditions ?? conditionsOf07(node, members)),
    ...(await setupConditions(node, bridge, call)),
  ]
  const notes = sentencesOf(conditions.filter(({ severity }) => severity === 'note'))
  const alarms = sentencesOf(conditions.filter(({ severity }) => severity !== 'note'))

  return {
    healthy: alarms.length === 0,
    name: node.name,
    version: node.version,
    uptimeMs: Math.max(0, Date.now() - Date.parse(node.startedAt)),
    cluster: node.cluster,
    joined: node.joined ?? null,
    keyed: node.keyed,
    servers,
    asterisk: bridge ?? null,
    devices: keyCountOf('device_state'),
    mailboxes: keyCountOf('mwi'),
    values: keyCountOf('shared_db'),
    page: self?.page ?? node.page ?? null,
    alarms,
    notes,
    conditions,
  }
}

function statusText(status: Status, output: Output): string {
  const joined = status.joined === true ? 'joined' : 'not joined yet'
  const fields = {
    Node: `${status.name}, Lampfield ${status.version}, up for ${durationText(status.uptimeMs)}`,
    Cluster: status.joined === null ? status.cluster : `${status.cluster}, ${joined}`,
    'Cluster key': status.keyed ? 'set' : 'none ("lampfield invite" generates one)',
    Servers: serversText(status),
    Asterisk: asteriskText(status),
    Devices: status.devices.toLocaleString('en'),
    Mailboxes: status.mailboxes.toLocaleString('en'),
    Values: status.values.toLocaleString('en'),
    'Web page': status.page ?? 'none (see the setting http)',
  }

  return [
    ...Object.entries(fields).map(([label, text]) => `${`${label}:`.padEnd(13)}${text}`),
    '',
    ...status.notes.map((note) => `note: ${note}`),
    ...status.alarms.map((alarm) => problemLine(output, alarm, status.conditions)),
    status.healthy ? paint(output, 'no alarms', 'green') : summaryText(status),
  ].join('\n')
}

function summaryText({ alarms, conditions }: Status): string {
  const countOf = (severity: Severity): number =>
    alarms.filter((message) => severityOf(message, conditions) === severity).length

  const parts = [countOf('alarm') === 0 ? 'no alarms' : counted(countOf('alarm'), 'alarm')]
  if (countOf('pending') > 0) parts.push(`${countOf('pending')} pending`)
  if (countOf('maintenance') > 0) parts.push(counted(countOf('maintenance'), 'maintenance task'))
  return parts.join(', ')
}

function serversText({ servers: { alive, ...missing } }: Status): string {
  const named = Object.entries(missing)
    .filter(([, names]) => names.length > 0)
    .map(([status, names]) => `${names.length} ${status} (${names.join(', ')})`)
  return [`${alive.length} alive`, ...named].join(', ')
}

function asteriskText({ asterisk: bridge }: Status): string {
  if (bridge === null) return 'not set up ("lampfield asterisk setup" connects it)'
  if (bridge.standby) return 'standby: it runs on the other server of the pair'
  return `${bridge.asterisk}, ${bridge.connected ? 'connected' : 'not connected'} (link: ${bridge.link})`
}
