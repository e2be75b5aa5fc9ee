/**
 * Implements `lampfield console` and `-rx`, which mimic the commands and the output format of
 * Asterisk's console.
 */
import { createInterface } from 'node:readline/promises'
import { ifNotFound, wasFound } from '../../api/client/fallbacks.ts'
import type { ApiClient } from '../../api/client/client.ts'
import type { Hint } from '../../api/schemas.ts'
import { parseDeviceState } from '../../../pbx/states/device-state.ts'
import { invalidArgument, LampfieldError } from '../../../engine/model/error.ts'
import { isCustomDevice } from '../../../pbx/states/device-name.ts'
import { complete, type CompletableCommand } from './completion.ts'
import { formatAsteriskListing } from '../import/asterisk-listing.ts'
import type { Terminal } from '../../user-io/terminal.ts'

/** A console command that uses Asterisk's syntax, such as `core show hints`. */
interface ConsoleCommand extends CompletableCommand {
  readonly help: string
  readonly run: (client: ApiClient, args: readonly string[]) => Promise<readonly string[]>
}

const thickSeparator = '='.repeat(61)
const thinSeparator = `=== ${'-'.repeat(57)}`

/**
 * Formats a titled list inside `===` borders, in the layout of Asterisk's old clustering module
 * `res_ais`. Administrators may have scripts that parse this layout.
 */
const formatBanner = (title: string, sections: readonly (readonly string[])[]): string[] => [
  '',
  thickSeparator,
  `=== ${title} `.padEnd(thickSeparator.length, '='),
  thickSeparator,
  '===',
  ...sections.flatMap((lines) => [
    thinSeparator,
    ...lines.map((line) => `=== ${line}`),
    thinSeparator,
    '===',
  ]),
  thickSeparator,
  '',
]

/** Formats one row of `core show hints`, with the column widths of Asterisk 22. */
function formatHintLine({ extension, devices, state, watchers }: Hint): string {
  const fitToWidth = (text: string, width: number): string => text.slice(0, width).padEnd(width)
  const names = devices.map(({ name }) => name).join('&')
  const states = `State:${fitToWidth(state, 15)} Presence:${fitToWidth('not_set', 15)} Watchers ${String(watchers).padStart(2)}`
  return `${fitToWidth(extension, 30)}: ${fitToWidth(names, 60)}  ${states}`
}

const showMembers: ConsoleCommand['run'] = async (client) =>
  formatBanner(
    'Cluster Members',
    (await client.request('listMembers')).map(
      ({ name, entity, addresses: [address = ''], status }) => [
        `Node Name: ${name}`,
        `==> ID: 0x${entity.replaceAll(':', '')}`,
        `==> Address: ${address.replace(/^\/ip[46]\/([^/]+)\/tcp\/(\d+).*$/, '$1:$2')}`,
        `==> Member: ${status === 'dead' || status === 'left' ? 'No' : 'Yes'}`,
      ],
    ),
  )

const showChannels: ConsoleCommand['run'] = async (client) =>
  formatBanner(
    'Event Channels',
    (await client.request('listChannels'))
      .filter(({ publish, subscribe }) => publish || subscribe)
      .map(({ channel, publish, subscribe }) => [
        `Event Channel Name: ${channel}`,
        ...(publish ? [`==> Publishing Event Type: ${channel}`] : []),
        ...(subscribe ? [`==> Subscribing to Event Type: ${channel}`] : []),
      ]),
  )

export const consoleCommands: readonly ConsoleCommand[] = [
  {
    usage: 'core show hints',
    help: 'Show dialplan hints',
    async run(client) {
      await client.untilDevicesKnown()
      const hints = await client.request('listHints')
      if (hints.length === 0) return ['There are no registered dialplan hints']
      return [
        '',
        '    -= Registered Asterisk Dial Plan Hints =-',
        ...hints.map(formatHintLine),
        '----------------',
        `- ${hints.length} hints registered`,
      ]
    },
  },
  {
    usage: 'core show hint <exten>',
    help: 'Show dialplan hint',
    async run(client, [extension = '']) {
      await client.untilDevicesKnown()
      const found = (await client.request('listHints')).filter((hint) =>
        hint.extension.toLowerCase().startsWith(extension.toLowerCase()),
      )
      return [
        ...found.map(formatHintLine),
        `${found.length} hint${found.length === 1 ? '' : 's'} matching extension ${extension}`,
      ]
    },
  },
  { usage: 'clm show members', help: 'List the members of the cluster', run: showMembers },
  { usage: 'ais clm show members', help: 'List the members of the cluster', run: showMembers },
  { usage: 'corosync show members', help: 'List the members of the cluster', run: showMembers },
  {
    usage: 'evt show event channels',
    help: 'List the event channels of this node',
    run: showChannels,
  },
  {
    usage: 'ais evt show event channels',
    help: 'List the event channels of this node',
    run: showChannels,
  },
  {
    usage: 'core show settings',
    help: 'Show core settings',
    async run(client) {
      const [node, settings, { level }] = await Promise.all([
        client.request('getNode'),
        client.request('listSettings'),
        client.request('getLogLevel'),
      ])
      const formatSetting = (name: string, value: string): string =>
        `${`  ${name}:`.padEnd(30)} ${value}`
      return [
        '',
        'PBX Core settings',
        '-----------------',
        formatSetting('Version', `Lampfield ${node.version}`),
        formatSetting('Log level', level),
        formatSetting('Startup time', node.startedAt),
        formatSetting('System name', node.name),
        formatSetting('Entity ID', node.entity),
        formatSetting('Data directory', node.dataDirectory),
        ...node.addresses.map((address) => formatSetting('Address', address)),
        '',
        '* Configuration',
        '  -------------',
        ...settings.map(({ name, value, source }) =>
          formatSetting(name, `${String(value)}  (${source})`),
        ),
        '',
      ]
    },
  },
  {
    usage: 'core show version',
    help: 'Display the version',
    run: async (client) => [`Lampfield ${(await client.request('getNode')).version}`],
  },
  {
    usage: 'core set debug <level>',
    help: 'Turn logging of state changes on (1) or off (0)',
    async run(client, [level = '']) {
      const isOn = /^[1-9]\d*$/.test(level)
      if (!isOn && !/^(0|off)$/i.test(level)) {
        throw invalidArgument('the level must be a number or "off"')
      }
      await client.request('setLogLevel', { query: { level: isOn ? 'debug' : 'info' } })
      return [`Core debug is now ${isOn ? '1' : 'OFF'}.`]
    },
  },
  {
    usage: 'devstate list',
    help: 'List the custom device states of the cluster',
    async run(client) {
      const allDevices = await client.request('listDeviceStates', { query: {} })
      const devices = allDevices.filter(({ name }) => isCustomDevice(name))
      const dashes = '-'.repeat(69)
      return [
        '',
        dashes,
        '--- Custom Device States '.padEnd(dashes.length, '-'),
        dashes,
        '---',
        ...devices.flatMap(({ name, state }) => [`--- Name: '${name}'  State: '${state}'`, '---']),
        dashes,
        dashes,
        '',
      ]
    },
  },
  {
    usage: 'devstate change <device> <state>',
    help: 'Change a custom device state',
    async run(client, [device = '', state = '']) {
      if (!isCustomDevice(device)) {
        throw invalidArgument(
          "The devstate command can only be used to set 'Custom:' device state!",
        )
      }
      await client.request('setDeviceState', {
        key: device,
        query: { deviceState: parseDeviceState(state) },
      })
      return [`Changing ${device.slice('Custom:'.length)} to ${state.toUpperCase()}`]
    },
  },
  {
    usage: 'database show [family] [keytree]',
    help: 'Show the values that all servers share',
    run: async (client, args) =>
      formatAsteriskListing(
        await client.request('listValues', {
          query: { family: args.length === 0 ? undefined : args.join('/') },
        }),
      ),
  },
  {
    usage: 'database get <family> <key>',
    help: 'Get a shared value',
    async run(client, args) {
      const found = await client
        .request('getValue', { key: args.join('/') })
        .catch(ifNotFound(undefined))
      if (found === undefined) throw invalidArgument('Database entry not found.')
      return [`Value: ${found.value}`]
    },
  },
  {
    usage: 'database put <family> <key> <value>',
    help: 'Add or update a shared value',
    async run(client, [family, key, value = '']) {
      await client.request('putValue', { key: `${family}/${key}`, query: { value } })
      return ['Updated database successfully']
    },
  },
  {
    usage: 'database del <family> <key>',
    help: 'Remove a shared value',
    async run(client, args) {
      if (!(await wasFound(client.request('deleteValue', { key: args.join('/') })))) {
        throw invalidArgument('Database entry does not exist.')
      }
      return ['Database entry removed.']
    },
  },
  {
    usage: 'database deltree <family> [keytree]',
    help: 'Remove a family of shared values',
    async run(client, args) {
      const { total } = await client.requestBulk('deleteValues', {
        query: { family: args.join('/') },
      })
      if (total === 0) throw invalidArgument('Database entries do not exist.')
      return [`${total} database entries removed.`]
    },
  },
  {
    usage: 'core show help',
    help: 'List the commands',
    run: async () => consoleCommands.map(({ usage, help }) => `${usage.padEnd(35)} -- ${help}`),
  },
]

/**
 * Splits a line into words as Asterisk's console does: quotation marks protect spaces anywhere in a
 * word, and a backslash escapes the next character.
 */
function splitWords(line: string): string[] {
  const words = line.match(/(?:\\.|"(?:\\.|[^"\\])*"?|[^\s"\\])+/g) ?? []
  return words.map((word) => word.replaceAll(/\\(.)|"/g, '$1'))
}

/**
 * A console that accepts Asterisk-style commands, as well as the regular `lampfield` commands that
 * query or change a node's state.
 */
export class AsteriskStyleConsole {
  constructor(
    readonly terminal: Terminal,
    readonly client: ApiClient,
    /**
     * The regular `lampfield` commands, such as `status`, that the console accepts besides the
     * Asterisk-style ones. The `runCliCommand` callback runs such a command and resolves with the
     * exit code.
     */
    readonly cliCommands: readonly CompletableCommand[],
    readonly runCliCommand: (words: readonly string[]) => Promise<number>,
  ) {}

  /** Runs one command line and resolves with its exit code. */
  async execute(line: string): Promise<number> {
    const { stdout } = this.terminal
    const words = splitWords(line)
    const normalizedLine = words.join(' ').toLowerCase()
    if (normalizedLine === '') return 0
    const commandNameOf = ({ usage }: CompletableCommand): string => usage.replace(/ ?[<[].*/, '')
    const matchesLine = (command: CompletableCommand): boolean =>
      `${normalizedLine} `.startsWith(`${commandNameOf(command)} `)
    const command =
      consoleCommands.findLast(matchesLine) ??
      (/^(help|\?)$/.test(normalizedLine) ? consoleCommands.at(-1) : undefined)
    if (command === undefined) {
      if (this.cliCommands.some(matchesLine)) return this.runCliCommand(words)
      stdout.write(`No such command '${line.trim()}' (type 'core show help' for a list)\n`)
      return 1
    }
    const args = words.slice(commandNameOf(command).split(' ').length)
    try {
      const requiredCount = command.usage.split('<').length - 1
      const optionalCount = command.usage.split('[').length - 1
      if (args.length < requiredCount || args.length > requiredCount + optionalCount) {
        throw invalidArgument(`Usage: ${command.usage}`)
      }
      stdout.write(`${(await command.run(this.client, args)).join('\n')}\n`)
      return 0
    } catch (error) {
      if (!(error instanceof LampfieldError)) throw error
      stdout.write(`${error.message}\n`)
      return 1
    }
  }

  /**
   * Runs the interactive prompt until the user types "exit" or the input ends. Resolves with the
   * exit code of the last command.
   */
  async interact(): Promise<number> {
    const { stdin, stdout } = this.terminal
    const { name, version, pid } = await this.client.request('getNode')
    const isTerminal = stdin.isTTY === true && stdout.isTTY === true
    const completer = async (line: string): Promise<[string[], string]> => {
      const words = line.split(/\s+/)
      const completions = await complete(
        [...consoleCommands, ...this.cliCommands],
        words,
        this.client,
      ).catch((error: unknown) => {
        // Offer no tab completions if the request to the node fails. The user will see the error
        // when running the command.
        if (error instanceof LampfieldError) return []
        throw error
      })
      return [completions.length === 1 ? [`${completions[0]} `] : completions, words.at(-1) ?? '']
    }
    const lineReader = createInterface({
      input: stdin,
      ...(isTerminal ? { output: stdout } : {}),
      completer,
      prompt: `${name}*CLI> `,
    })
    // Exit the whole process on Ctrl-C, so that a long-running command such as "watch" stops too.
    lineReader.on('SIGINT', () => process.exit())
    if (isTerminal) {
      stdout.write(
        `Connected to Lampfield ${version} currently running on ${name} (pid = ${pid})\n`,
      )
    }
    let exitCode = 0
    if (isTerminal) lineReader.prompt()
    for await (const line of lineReader) {
      if (/^\s*(exit|quit)\s*$/i.test(line)) break
      exitCode = await this.execute(line)
      if (isTerminal) lineReader.prompt()
    }
    lineReader.close()
    return exitCode
  }
}
