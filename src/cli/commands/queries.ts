/** The commands that ask the running node, and how they print its answers. */
import type { BridgeStatus } from '../../asterisk/bridge.ts'
import type { ControlClient } from '../../control/client/client.ts'
import type { ChangeEvent, EntryEvent, History } from '../../control/schemas.ts'
import { builtInChannel, builtInNames } from '../../model/built-in-channels.ts'
import { parseDeviceState } from '../../model/device-state.ts'
import { messagesMax, parseMailbox } from '../../model/mailbox.ts'
import { deleteFamily, importFile } from './values.ts'
import { csvOf } from '../import/formats.ts'
import { durationMs, lifetimeMs } from './duration.ts'
import { wholeNumber } from '../configuration/settings.ts'
import { asteriskStatus, setupAdvice } from '../setup/status.ts'
import {
  dateText,
  durationText,
  expiryColumn,
  paint,
  table,
  timeText,
  valueText,
  type Output,
  type Terminal,
} from '../terminal.ts'

/** A command of `lampfield`. */
export interface Command {
  /** As it is typed, such as `mwi get <mailbox>`. */
  readonly usage: string
  /** Its first sentence is in the list of commands. */
  readonly help: string
  /** Help by flag, such as `--channel <event>`. */
  readonly options?: Readonly<Record<string, string>>
  readonly examples?: readonly string[]
  /** Resolves with false if there is a problem: the exit code is then 1. */
  readonly run: (call: Call) => Promise<boolean | void>
}

export interface Call {
  readonly args: readonly string[]
  readonly options: Readonly<Record<string, string | undefined>>
  readonly terminal: Terminal
  /** Asks the node of the chosen data directory, or the one that --node names. */
  readonly client: ControlClient
}

/** A command that prints an answer of the node, for people or with `--json`. */
interface Query<Answer> extends Omit<Command, 'run'> {
  readonly ask: (
    client: ControlClient,
    args: readonly string[],
    options: Call['options'],
    env: Terminal['env'],
  ) => Promise<Answer>
  readonly show: (answer: Answer, output: Output, client: ControlClient) => string | Promise<string>
  readonly isWell?: (answer: Answer, options: Call['options']) => boolean
}

function query<Answer>({ ask, show, isWell = () => true, ...command }: Query<Answer>): Command {
  return {
    ...command,
    options: { ...command.options, '--json': 'print JSON' },
    async run({ args, options, terminal: { stdout, env }, client }) {
      const answer = await ask(client, args, options, env)
      stdout.write(
        `${options['json'] === undefined ? await show(answer, stdout, client) : JSON.stringify(answer, undefined, 2)}\n`,
      )
      return isWell(answer, options)
    },
  }
}

const channelChoices = `${builtInNames.slice(0, -1).join(', ')} or ${builtInNames.at(-1)}`

const forOption = {
  '--for <duration>': 'let it expire after this time, such as 30s or 1h30m, unless it is set again',
}
const ttlOf = ({ for: duration }: Call['options']): number | undefined =>
  duration === undefined ? undefined : lifetimeMs(duration)

/** All commands that ask the running node. */
export const queries: readonly Command[] = [
  query({
    usage: 'members',
    help: 'Lists the servers of the cluster, as this node sees them.',
    ask: (client) => client.members(),
    async show(members, output, client) {
      const { keyed, cluster } = await client.node()
      const listing = table(output, members, {
        ENTITY: ({ entity }) => entity,
        NAME: ({ name }) => name,
        STATUS: ({ status }) => status,
        FOR: ({ statusForMs }) => durationText(statusForMs),
        HEARD: ({ heardAgoMs }) => durationText(heardAgoMs),
        LINK: ({ status, connected }) => (status === 'self' ? '-' : connected ? 'direct' : 'none'),
        TRIP: ({ roundTripMs }) => (roundTripMs === null ? '-' : `${roundTripMs.toFixed(1)} ms`),
        ENTRIES: ({ entries }) => entries,
        // Release 0.2.0 does not tell it.
        VERSION: ({ version }) => version ?? '-',
        DISTANCE: ({ status, distance = '-' }) => (status === 'self' ? '-' : distance),
        PATIENCE: ({ status, silenceMaxMs }) =>
          status === 'self' || silenceMaxMs === undefined ? '-' : durationText(silenceMaxMs),
        ...(members.some(({ standby }) => standby) && {
          STANDBY: ({ standby }: (typeof members)[number]) => (standby === true ? 'yes' : 'no'),
        }),
      })
      const alarms = Array.from(new Set(members.flatMap(({ alarms }) => alarms)), (alarm) =>
        paint(output, `alarm: ${alarm}`, 'red'),
      )
      const open = keyed
        ? []
        : [
            paint(
              output,
              `cluster "${cluster}" is open: everyone on the network can join and write`,
              'yellow',
            ),
          ]
      return [listing, ...alarms, ...open].join('\n')
    },
  }),
  query({
    usage: 'channels',
    help: 'Lists the event channels of this node, with the number of servers that publish and subscribe to them.',
    ask: (client) => client.channels(),
    show: (channels, output) =>
      table(output, channels, {
        CHANNEL: ({ channel }) => channel,
        PUBLISH: ({ publish }) => (publish ? 'yes' : 'no'),
        SUBSCRIBE: ({ subscribe }) => (subscribe ? 'yes' : 'no'),
        KEYS: ({ keys }) => keys,
        OWN: ({ ownEntries }) => ownEntries,
        PUBLISHERS: ({ publishers }) => publishers,
        SUBSCRIBERS: ({ subscribers }) => subscribers,
      }),
  }),
  {
    usage: 'forget <server>',
    help: 'Removes a decommissioned server from the member lists of all servers. It also deletes the mailboxes that only this server reported. If it returns, it joins as before.',
    examples: ['forget pbx3'],
    async run({ client, args: [server = ''], terminal }) {
      // A node need not subscribe to mailboxes.
      const mailboxes = async (): Promise<string[]> =>
        (await client.mailboxes().catch(() => [])).map(({ name }) => name)
      const before = await mailboxes()
      if (!(await client.forget(server))) {
        terminal.stderr.write(`there is no server ${server}: "lampfield members" lists them\n`)
        return false
      }

      const after = new Set(await mailboxes())
      const deleted = before.filter((name) => !after.has(name))
      if (deleted.length > 0)
        terminal.stdout.write(`deleted its mailboxes on all servers: ${deleted.join(', ')}\n`)
      return true
    },
  },
  query({
    usage: 'devices [pattern]',
    help: 'Lists the cluster state of devices.',
    options: {
      '--server <name>': 'what this server reports. If it is dead: what it reported last',
    },
    examples: ["devices 'PJSIP/*'", 'devices --server lyon'],
    ask: (client, [pattern], { server }) =>
      server === undefined ? client.deviceStates(pattern) : reportedBy(server, pattern, client),
    show(devices: readonly ReportedDevice[], output) {
      const [first] = devices
      if (first === undefined) return 'no such device is reported'
      const since: Readonly<Record<string, (device: ReportedDevice) => string>> =
        first.time === undefined ? {} : { SINCE: ({ time = 0 }: ReportedDevice) => timeText(time) }
      const end = { dead: 'is dead', left: 'has left' }[first.status ?? '']
      const note =
        end === undefined
          ? []
          : [paint(output, `this server ${end}, and these were its last states`, 'red')]
      return [
        ...note,
        table(output, devices, {
          DEVICE: ({ name }) => name,
          STATE: ({ state }) => state,
          ...since,
        }),
      ].join('\n')
    },
  }),
  query({
    usage: 'get <device>',
    help: 'Prints the cluster state of a device. It is INVALID if no live server reports the device.',
    examples: ['get Custom:mystate'],
    ask: (client, [device = '']) => client.deviceState(device),
    show: ({ state }, output) => paint(output, state),
  }),
  query({
    usage: 'where <device>',
    help: 'Prints the servers where a phone can be reached now, the best one first. Exits with 1 if there is none. A dialplan asks the same over HTTP.',
    examples: ['where PJSIP/alice'],
    ask: (client, [device = '']) => client.where(device),
    show: (places, output) =>
      places.length === 0
        ? 'no live server can reach this device'
        : table(output, places, {
            SERVER: ({ name }) => name,
            ENTITY: ({ entity }) => entity,
            STATE: ({ state }) => state,
            SINCE: ({ since }) => timeText(since),
          }),
    isWell: (places) => places.length > 0,
  }),
  {
    usage: 'set <device> <state>',
    help: 'Sets the state that this server reports for a device. A Custom: state is kept on disk.',
    options: forOption,
    examples: ['set Custom:mystate INUSE', 'set Custom:backup INUSE --for 30s'],
    run: ({ client, args: [device = '', state = ''], options }) =>
      client.setDeviceState(device, parseDeviceState(state), ttlOf(options)),
  },
  {
    usage: 'unset <device>',
    help: 'Withdraws the state that this server reports for a device. States of other servers stay, unless the device is under "latest": then its state is deleted on all servers.',
    examples: ['unset Custom:mystate'],
    async run({ client, args: [device = ''], terminal }) {
      // Only a lasting value has an author. A node need not subscribe to devices.
      const { setBy } = await client
        .explain('device_state', device)
        .catch(() => ({ setBy: undefined }))
      if (!(await client.unsetDeviceState(device)))
        terminal.stderr.write(`this server does not report ${device}\n`)
      else if (setBy !== undefined) terminal.stdout.write(`deleted ${device} on all servers\n`)
    },
  },
  query({
    usage: 'mailboxes',
    help: 'Lists the message counts (MWI) of all mailboxes.',
    ask: (client) => client.mailboxes(),
    show: (mailboxes, output) =>
      mailboxes.length === 0
        ? 'no server reports a mailbox'
        : table(output, mailboxes, {
            MAILBOX: ({ name }) => name,
            NEW: (box) => box.new_messages,
            OLD: (box) => box.old_messages,
          }),
  }),
  query({
    usage: 'mwi get <mailbox>',
    help: 'Prints the message counts of a mailbox. Exits with 1 if no live server reports it.',
    examples: ['mwi get 100@default'],
    ask: async (client, [mailbox = '']) => (await client.mailbox(parseMailbox(mailbox))) ?? null,
    show: (found) =>
      found === null
        ? 'no live server reports this mailbox'
        : `${found.new_messages} new, ${found.old_messages} old`,
    isWell: (found) => found !== null,
  }),
  {
    usage: 'mwi set <mailbox> <new> [old]',
    help: 'Sets the numbers of new and old messages that this server reports for a mailbox.',
    examples: ['mwi set 100@default 2 1', 'mwi set 100@default 0'],
    run: ({ client, args: [mailbox = '', newMessages = '', oldMessages = '0'] }) =>
      client.setMailbox(parseMailbox(mailbox), {
        newMessages: wholeNumber(newMessages, 0, messagesMax),
        oldMessages: wholeNumber(oldMessages, 0, messagesMax),
      }),
  },
  {
    usage: 'mwi unset <mailbox>',
    help: 'Deletes the message counts of a mailbox on all servers, whichever server reported them.',
    examples: ['mwi unset 100@default'],
    async run({ client, args: [mailbox = ''], terminal }) {
      const name = parseMailbox(mailbox)
      if (await client.unsetMailbox(name)) terminal.stdout.write(`deleted ${name} on all servers\n`)
      else terminal.stderr.write(`no server reports ${name}\n`)
    },
  },
  query({
    usage: 'db show [family]',
    help: 'Lists the shared values: strings that all servers store for their dialplans.',
    examples: ['db show desk'],
    ask: (client, [family]) => client.values(family),
    show: (values, output) =>
      values.length === 0
        ? 'there is no such value'
        : table(output, values, {
            KEY: ({ key }) => key,
            VALUE: ({ value }) => value,
            ...expiryColumn(values),
          }),
  }),
  {
    usage: 'db get <family> <key>',
    help: 'Prints a shared value. Exits with 1 if there is no such key.',
    examples: ['db get desk 104'],
    async run({ client, args, terminal: { stdout, stderr } }) {
      const found = await client.value(args.join('/'))
      if (found === undefined) stderr.write(`there is no key ${args.join('/')}\n`)
      else stdout.write(`${found.value}\n`)
      return found !== undefined
    },
  },
  {
    usage: 'db put <family> <key> <value>',
    help: 'Sets a shared value on all servers. It stays until it is changed, even if this server stops or crashes.',
    options: forOption,
    examples: ['db put desk 104 5001'],
    run: ({ client, args: [family, key, value = ''], options }) =>
      client.putValue(`${family}/${key}`, value, ttlOf(options)),
  },
  {
    usage: 'db del <family> <key>',
    help: 'Deletes a shared value on all servers.',
    examples: ['db del desk 104'],
    async run({ client, args, terminal }) {
      if (!(await client.deleteValue(args.join('/'))))
        terminal.stderr.write(`there is no key ${args.join('/')}\n`)
    },
  },
  {
    usage: 'db deltree <family> [keytree]',
    help: 'Deletes all shared values of a family on all servers. Exits with 1 if there is none.',
    examples: ['db deltree desk', 'db deltree AMPUSER 104'],
    run: ({ client, args, terminal }) => deleteFamily(client, args.join('/'), terminal),
  },
  {
    usage: 'db export [family]',
    help: 'Prints the shared values as CSV, for a backup or a spreadsheet.',
    examples: ['db export > values.csv'],
    run: async ({ client, args: [family], terminal }) =>
      void terminal.stdout.write(csvOf(await client.values(family))),
  },
  {
    usage: 'db import <file> [family]',
    help: 'Imports the shared values of a file, or none if it has an error. It reads CSV, the output of "db show --json", and that of "database show" in Asterisk. The file - is standard input. Other keys stay as they are.',
    examples: ['db import values.csv', 'db import values.csv desk'],
    run: ({ client, args: [file = '', family], terminal }) =>
      importFile(client, file, family, terminal),
  },
  query({
    usage: 'hints',
    help: 'Lists extensions with their devices, and what phones show for them.',
    ask: (client) => client.hints(),
    show: (hints, output) =>
      hints.length === 0
        ? 'there are no hints: "lampfield config sample" shows how to write them'
        : table(output, hints, {
            EXTENSION: ({ extension }) => extension,
            DEVICES: ({ devices }) => devices.map(({ name }) => name).join('&'),
            STATE: ({ state }) => state,
            WATCHERS: ({ watchers }) => watchers,
          }),
  }),
  query({
    usage: 'explain <device>',
    help: 'Shows why a device has its state: what each server reports, and the rule that decided.',
    options: {
      '--channel <event>': `${channelChoices} (default: the one that has this key)`,
      '--since <duration>': 'also show what happened since then, such as 30m or 1h',
    },
    examples: [
      'explain Custom:mystate',
      'explain PJSIP/alice --since 1h',
      'explain 100@default',
      'explain desk/104',
    ],
    async ask(client, [name = ''], { channel: chosen, since }) {
      const channel = chosen ?? (await channelOf(name, client))
      // Only the node knows the spellings of a device, so it corrects them.
      const key = builtInChannel(channel)?.parseKey(name, () => true) ?? name
      const explanation = await client.explain(channel, key)
      return since === undefined
        ? explanation
        : {
            ...explanation,
            history: await client.history(channel, key, new Date(Date.now() - durationMs(since))),
          }
    },
    show(explanation, output) {
      const { channel, key, value, rule, entries, expiresAt } = explanation
      const history = 'history' in explanation ? historyText(explanation.history, output) : []
      const until = expiresAt === undefined ? '' : ` until ${dateText(expiresAt)}`
      const now = `${key} is ${paint(output, valueText(channel, value) || 'empty')}${until}. ${rule}`
      const reports = table(output, entries, {
        SERVER: ({ name }) => name,
        ENTITY: ({ entity }) => entity,
        REPORTS: (entry) => valueText(channel, entry.value),
        SINCE: ({ time }) => (time === 0 ? '-' : dateText(time)),
        MEMBER: ({ status }) => status,
        COUNTS: ({ counted }) => (counted ? 'yes' : 'no'),
        ...expiryColumn(entries),
      })
      return [...history, now, ...(entries.length === 0 ? [] : [reports])].join('\n')
    },
  }),
  {
    usage: 'watch [pattern]',
    help: 'Shows changes of the cluster state as they happen. When the node stops, it waits until the node is back.',
    options: {
      '--channel <event>': `${channelChoices} (default: all)`,
      '--json': 'print one JSON object on each line',
    },
    examples: ["watch 'PJSIP/*'"],
    async run({
      client,
      args: [pattern],
      options: { channel, json },
      terminal: { stdout, stderr },
    }) {
      const onConnection = (isConnected: boolean): void =>
        void stderr.write(
          isConnected
            ? 'connected again\n'
            : 'the node does not answer: waiting until it is back\n',
        )
      for await (const event of client.follow(
        { pattern, channel, types: ['change'] },
        onConnection,
      )) {
        if (event.type === 'change')
          stdout.write(`${json === undefined ? eventText(event, stdout) : JSON.stringify(event)}\n`)
        if (event.type === 'reset') stderr.write('changes may be missing here\n')
      }
    },
  },
  query({
    usage: 'check',
    help: 'Compares the cluster state with all other servers. Exits with 1 if one of them differs, is dead or does not answer, or if there is an alarm.',
    options: { '--others <number>': 'also exit with 1 unless this many other servers agree' },
    examples: ['check --others 2'],
    async ask(client, _, options, env) {
      const { others = '0' } = options
      const [report, bridge] = await Promise.all([client.check(), bridgeStatus(client)])
      const [wanted, agreeing] = [
        wholeNumber(others, 0, 1000),
        report.members.filter(({ verdict }) => verdict === 'agrees').length,
      ]
      const missing =
        agreeing < wanted ? [`${wanted} other servers should agree, ${agreeing} did`] : []
      const alarms = [...report.alarms, ...(bridge?.problems ?? []), ...missing]
      const notes = [...report.notes, ...(await setupAdvice(bridge, options, env))]
      return {
        ...report,
        notes,
        agreed: report.agreed && missing.length === 0 && (bridge?.problems ?? []).length === 0,
        alarms,
      }
    },
    show: ({ agreed, members, alarms, notes }, output) =>
      [
        ...members.flatMap(({ name, entity, verdict, findings }) => [
          `${name} (${entity}) ${paint(output, verdict)}`,
          ...findings.map((finding) => `  ${finding}`),
        ]),
        ...alarms.map((alarm) => paint(output, `alarm: ${alarm}`, 'red')),
        ...notes.map((note) => `note: ${note}`),
        conclusionOf(
          agreed,
          members.map(({ verdict }) => verdict),
        ),
      ].join('\n'),
    isWell: ({ agreed }) => agreed,
  }),
  query({
    usage: 'bench',
    help: 'Measures how long a change takes to each connected server. It changes a Custom:lampfield-bench- device of this node, which is gone afterwards.',
    options: { '--changes <number>': 'how many changes (default: 20)' },
    ask: (client, _, { changes = '20' }) => client.roundTrips(wholeNumber(changes, 1, 1000)),
    show: ({ changes, members }, output) =>
      members.length === 0
        ? 'no other server is connected'
        : table(output, members, {
            SERVER: ({ name }) => name,
            ENTITY: ({ entity }) => entity,
            'QUESTION MEDIAN': ({ questionMs }) => quantile(questionMs, 0.5),
            'CHANGE MEDIAN': ({ changeMs }) => quantile(changeMs, 0.5),
            'CHANGE P95': ({ changeMs }) => quantile(changeMs, 0.95),
            CONFIRMED: ({ changeMs }) => `${changeMs.length} of ${changes}`,
          }),
    isWell: ({ changes, members }) => members.every(({ changeMs }) => changeMs.length === changes),
  }),
  query({
    usage: 'settings',
    help: 'Lists the settings of the running node, and where each one comes from.',
    ask: (client) => client.settings(),
    show: (settings, output) =>
      table(output, settings, {
        SETTING: ({ name }) => name,
        VALUE: ({ value }) => String(value),
        FROM: ({ source }) => source,
      }),
  }),
  query({
    usage: 'asterisk status',
    help: 'Shows the connection to the Asterisk on this machine. Exits with 1 if there is a problem. For root it also reports causes in the configuration of Asterisk.',
    ask: (client, _, options, env) => asteriskStatus(client, options, env),
    show: ({ problems, ...status }, output) =>
      [
        ...Object.entries(status).map(
          ([name, value]) =>
            `${name.replaceAll(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)}: ${value ?? 'unknown'}`,
        ),
        ...problems.map((problem) => paint(output, `problem: ${problem}`, 'red')),
      ].join('\n'),
    isWell: ({ problems }) => problems.length === 0,
  }),
]

interface ReportedDevice {
  readonly name: string
  readonly state: string
  /** Since when one server has reported it, and what this server is. */
  readonly time?: number
  readonly status?: string
}

async function reportedBy(
  server: string,
  pattern: string | undefined,
  client: ControlClient,
): Promise<ReportedDevice[]> {
  return (await client.entries(server, pattern)).map(({ key, value, time, status }) => ({
    name: key,
    state: String(value),
    time,
    status,
  }))
}

/**
 * Devices are named by a driver or a provider, as `PJSIP/100` and `Custom:door` are. A mailbox such
 * as `100@default` has neither, and a shared text such as `desk/104` looks like a device.
 */
async function channelOf(name: string, client: ControlClient): Promise<string> {
  const isMailbox = /^[^:/]+@[^:/]+$/.test(name)
  // Nodes before 0.4 have no texts.
  if (!isMailbox && (await client.value(name).catch(() => undefined)) === undefined)
    return 'device_state'
  const { entries } = await client.explain('device_state', name)
  return entries.length > 0 ? 'device_state' : isMailbox ? 'mwi' : 'shared_db'
}

/** Undefined for a node without a bridge to Asterisk. */
function bridgeStatus(client: ControlClient): Promise<BridgeStatus | undefined> {
  return client.asterisk<BridgeStatus>().catch((error: { readonly code?: string }) => {
    if (error.code === 'not-found') return undefined
    throw error
  })
}

/** The last line of a check. */
function conclusionOf(agreed: boolean, verdicts: readonly string[]): string {
  if (verdicts.length === 0) return 'no other server is known'
  if (!agreed) return 'not all is well'
  return verdicts.includes('unreachable') ? 'all agree that this server can ask' : 'all agree'
}

/** What the servers reported for a key, and how the cluster state followed. */
function historyText({ since, events }: History, output: Output): string[] {
  return [
    `complete since ${timeText(since)}`,
    ...events.map((event) => eventText(event, output)),
    '',
  ]
}

function eventText(event: ChangeEvent | EntryEvent, output: Output): string {
  const time = timeText(event.timestamp)
  const text = (value: unknown): string => paint(output, valueText(event.channel, value))
  if (event.type === 'entry') return `${time}  ${event.entityName} reports ${text(event.value)}`
  return `${time}  ${event.key}: ${text(event.before)} -> ${text(event.after)} by ${event.byName}`
}

function quantile(times: readonly number[], part: number): string {
  const time = times.toSorted((a, b) => a - b)[Math.ceil(part * times.length) - 1]
  return time === undefined ? '-' : `${time.toFixed(1)} ms`
}
