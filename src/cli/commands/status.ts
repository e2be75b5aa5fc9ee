/** `lampfield status`: the cluster on one screen, as one node sees it. */
import type { BridgeStatus } from '../../asterisk/bridge.ts'
import type { ControlClient } from '../../control/client/client.ts'
import type { Member, NodeInfo, Setting } from '../../control/schemas.ts'
import { counted, durationText, paint, shellWord, type Output } from '../terminal.ts'
import { query, type Command } from './command.ts'
import { bridgeStatus } from './health.ts'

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
  readonly alarms: readonly string[]
  readonly notes: readonly string[]
}

export const statusCommand: Command = query({
  usage: 'status',
  summary: 'Show this node, its cluster and all alarms',
  help: 'Shows this node, the servers of its cluster, the link to Asterisk, and each alarm with its remedy. Exits with 1 if anything needs attention. It queries only one node: "lampfield check" compares the states of all.',
  request: readStatus,
  show: statusText,
  isSuccess: ({ healthy }) => healthy,
})

async function readStatus(client: ControlClient): Promise<Status> {
  const node = await client.node()
  const [members, channels, settings, bridge] = await Promise.all([
    client.members(),
    client.channels(),
    client.settings(),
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

  // A server that has discovered no other one may be the only one.
  const notes = (self?.alarmDetails ?? [])
    .filter(({ kind }) => kind === 'unheard')
    .map((alarm) => alarm.sentence)
  const alarms = new Set([
    ...nodeAlarms(node, settings),
    ...servers.dead.map(deadServerAlarm),
    ...members.flatMap((member) => member.alarms).filter((alarm) => !notes.includes(alarm)),
    ...asteriskAlarms(bridge, members),
  ])

  return {
    healthy: alarms.size === 0,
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
    alarms: [...alarms],
    notes,
  }
}

function* nodeAlarms({ joined, page }: NodeInfo, settings: readonly Setting[]): Generator<string> {
  if (joined === false) {
    yield 'This node has not finished its initial sync. If that takes more than a minute, run "lampfield check".'
  }

  const hasHttp = settings.some(({ name, value }) => name === 'http' && value !== 'none')
  if (hasHttp && page === null) {
    yield 'The setting http is on, but HTTP is not served. The log has the cause. Fix it, and run "systemctl reload lampfield".'
  }
}

const deadServerAlarm = (name: string): string =>
  `${name} has crashed or is behind a network partition. Start its node, or repair the network. ` +
  `If it was decommissioned, run "lampfield forget ${shellWord(name)}".`

function* asteriskAlarms(
  bridge: BridgeStatus | undefined,
  members: readonly Member[],
): Generator<string> {
  if (bridge !== undefined) {
    yield* bridge.problems
    if (!bridge.connected && !bridge.standby && bridge.problems.length === 0) {
      yield 'Asterisk has not responded yet. Run "lampfield asterisk status".'
    }
  }

  for (const { name, status, asterisk, standby } of members) {
    if (status === 'alive' && asterisk === 'silent' && standby !== true) {
      yield `Asterisk on ${name} does not respond. Run "lampfield asterisk status" there.`
    }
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
    ...status.alarms.map((alarm) => paint(output, `alarm: ${alarm}`, 'red')),
    status.healthy ? paint(output, 'no alarms', 'green') : counted(status.alarms.length, 'alarm'),
  ].join('\n')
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
