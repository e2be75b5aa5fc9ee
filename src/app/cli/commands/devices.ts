/**
 * The CLI commands that read and set device states (`devices`, `get`, `where`, `set` and `unset`),
 * and the `hints` command.
 */
import type { ApiClient } from '../../api/client/client.ts'
import { ifUnsubscribed, wasFound } from '../../api/client/fallbacks.ts'
import { parseDeviceState } from '../../../pbx/states/device-state.ts'
import { shellQuote } from '../../../engine/model/name.ts'
import { colourize, formatTable, formatTime, printWarning } from '../../user-io/terminal.ts'
import { command, query, type Command } from '../command.ts'
import { ttlFlag, parseTtlOption } from './duration.ts'

export const deviceCommands: readonly Command[] = [
  query({
    usage: 'devices [pattern]',
    summary: 'List device states',
    help: 'Lists the cluster state of devices.',
    options: {
      '--server <name>': 'show what the named server reports, or last reported if it is dead',
    },
    examples: ["devices 'PJSIP/*'", 'devices --server lyon'],
    request: ({ client, args: [pattern], options: { server } }) =>
      server === undefined
        ? client.request('listDeviceStates', { query: { pattern } })
        : fetchReportedDevices(server, pattern, client),
    show(devices: readonly ReportedDevice[], output) {
      const [first] = devices
      if (first === undefined) return 'no such device is reported'
      const timeColumn: Readonly<Record<string, (device: ReportedDevice) => string>> =
        first.time === undefined
          ? {}
          : { 'LAST REPORT': ({ time = 0 }: ReportedDevice) => formatTime(time) }
      const statusPhrase = { dead: 'is dead', left: 'has left' }[first.status ?? '']
      const note =
        statusPhrase === undefined
          ? []
          : [
              colourize(
                output,
                `this server ${statusPhrase}, and these were its last states`,
                'red',
              ),
            ]
      return [
        ...note,
        formatTable(output, devices, {
          DEVICE: ({ name }) => name,
          STATE: ({ state }) => state,
          ...timeColumn,
        }),
      ].join('\n')
    },
  }),
  query({
    usage: 'get <device>',
    summary: 'Print the state of a device',
    help: 'Prints the cluster state of a device. It is INVALID if no live server reports the device.',
    examples: ['get Custom:mystate'],
    request: ({ client, args: [device] }) => client.request('getDeviceState', { key: device }),
    show: ({ state }, output) => colourize(output, state),
  }),
  query({
    usage: 'where <device>',
    summary: 'List the servers where a phone is reachable',
    help: 'Prints the servers where a phone can be reached now, the best one first. Exits with 1 if there is none. A dialplan can make the same query over HTTP.',
    examples: ['where PJSIP/alice'],
    request: ({ client, args: [device] }) =>
      client.request('whereIsDevice', { key: device, query: {} }),
    show: (locations, output) =>
      locations.length === 0
        ? 'no live server can reach this device'
        : formatTable(output, locations, {
            SERVER: ({ name }) => name,
            ENTITY: ({ entity }) => entity,
            STATE: ({ state }) => state,
            'LAST REPORT': ({ since }) => formatTime(since),
          }),
    isSuccess: (locations) => locations.length > 0,
  }),
  command({
    usage: 'set <device> <state>',
    summary: 'Set the state of a device',
    help: 'Sets the state that this server reports for a device. A Custom: state is saved on disk.',
    options: ttlFlag,
    examples: ['set Custom:mystate INUSE', 'set Custom:backup INUSE --for 30s'],
    async run({ client, args: [device, state], options, terminal }) {
      const newState = parseDeviceState(state)
      await client.request('setDeviceState', {
        key: device,
        query: { deviceState: newState, ttlMs: parseTtlOption(options) },
      })

      // `--for` marks a script that reports its share of a lamp. Cron would mail every warning.
      const isClearedByHand = !isLit(newState) && options.for === undefined
      const warning = isClearedByHand ? await findStillLitWarning(device, client) : undefined
      if (warning !== undefined) printWarning(terminal, warning)

      const hasProvider = /[:/]/.test(device)
      if (!hasProvider) {
        printWarning(
          terminal,
          `no Asterisk hint can show ${device}: did you mean Custom:${device}?`,
        )
      }
    },
  }),
  command({
    usage: 'unset <device>',
    summary: 'Withdraw the state of a device',
    help: 'Withdraws the state that this server reports for a device. The states that other servers report are not affected. If the device matches the "latest" setting, however, its state is deleted on all servers.',
    examples: ['unset Custom:mystate'],
    async run({ client, args: [device], terminal }) {
      // Ask the node what kind of device this is, in order to print the right message afterwards.
      // Unsetting normally removes only the state that this server reports. For a switch,
      // recognisable by `setBy`, unsetting deletes the state on all servers.
      const { setBy } = await client
        .request('explain', { key: device, query: { channel: 'device_state' } })
        .catch(ifUnsubscribed({ setBy: undefined }))
      if (!(await wasFound(client.request('unsetDeviceState', { key: device })))) {
        terminal.stderr.write(`this server does not report ${device}\n`)
      } else if (setBy !== undefined) terminal.stdout.write(`deleted ${device} on all servers\n`)
    },
  }),
  query({
    usage: 'hints',
    summary: 'List hints and their states',
    help: 'Lists extensions with their devices, and what phones show for them.',
    async request({ client }) {
      await client.untilDevicesKnown()
      return client.request('listHints')
    },
    show: (hints, output) =>
      hints.length === 0
        ? 'there are no hints: "lampfield config sample" shows how to write them'
        : formatTable(output, hints, {
            EXTENSION: ({ extension }) => extension,
            DEVICES: ({ devices }) => devices.map(({ name }) => name).join('&'),
            STATE: ({ state }) => state,
            WATCHERS: ({ watchers }) => watchers,
          }),
  }),
]

const litStates = new Set<unknown>(['INUSE', 'BUSY', 'RINGING', 'RINGINUSE', 'ONHOLD'])
const isLit = (state: unknown): boolean => litStates.has(state)

/** Returns a warning if other servers keep a lamp on that this server has just tried to turn off. */
async function findStillLitWarning(device: string, client: ApiClient): Promise<string | undefined> {
  // The state is already set, so the command succeeds even if the node cannot explain it.
  const explanation = await client
    .request('explain', { key: device, query: { channel: 'device_state' } })
    .catch(() => undefined)
  if (explanation === undefined || !isLit(explanation.value)) return undefined

  const { key, entries } = explanation
  const reports = entries
    .filter(({ counted, value }) => counted && isLit(value))
    .map(({ name, value }) => `${name} reports ${String(value)}`)
  return (
    `the lamp stays on, because ${reports.join(' and ')}: clear it there. ` +
    `To withdraw the state that you set here, run "lampfield unset ${shellQuote(key)}" with the same --node, --config or --data-dir, if any`
  )
}

interface ReportedDevice {
  readonly name: string
  readonly state: string
  /** When the server began to report this state. Only present with `--server`. */
  readonly time?: number
  /**
   * The status, such as `alive` or `dead`, of the server that the user named with `--server`.
   * Absent without that flag.
   */
  readonly status?: string
}

async function fetchReportedDevices(
  server: string,
  pattern: string | undefined,
  client: ApiClient,
): Promise<ReportedDevice[]> {
  await client.untilDevicesKnown()
  const entries = await client.request('listEntries', { query: { server, pattern } })
  return entries.map(({ key, value, time, status }) => ({
    name: key,
    state: String(value),
    time,
    status,
  }))
}
