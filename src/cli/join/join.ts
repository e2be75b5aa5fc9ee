/** The commands `invite` and `join`, which give all servers of a cluster one key. */
import { randomBytes } from 'node:crypto'
import { networkInterfaces } from 'node:os'
import { dirname, resolve } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { hostOf, isLoopback, parsePeer, peerText } from '../../cluster/network/address.ts'
import type { ControlClient } from '../../control/client/client.ts'
import { ifUnreachable } from '../../control/client/fallbacks.ts'
import type { Member, NodeInfo } from '../../control/schemas.ts'
import { invalid } from '../../model/error.ts'
import { readClusterKeys } from '../configuration/cluster-key.ts'
import type { Call } from '../command.ts'
import {
  configurationFile,
  faultsError,
  readConfiguration,
  systemConfFile,
} from '../configuration/configuration.ts'
import { controlUnit, readUnit } from '../systemctl.ts'
import { warn, withPrompt, type Terminal } from '../terminal.ts'
import { pollUntil } from '../wait.ts'
import { writeClusterConf } from './cluster-conf.ts'
import { hasLine, lineOf, readInvitation, type Invitation } from './invitation.ts'
import { lastingDataWarning } from './lasting-data.ts'

type ClusterCall = Call<{ config?: string; address?: string; yes?: true }, readonly string[]>

/** One address that answers is enough. A few more help when the inviting server is down. */
const peersMax = 8
/** Far more than a mail with an invitation. */
const inputMaxCharacters = 100_000
/**
 * A cause of isolation is final only after some time, because a slow link takes long for a
 * handshake.
 */
const joinMs = { withReason: 15_000, most: 45_000 }

/** Prints the line, and everything else on standard error. */
export async function invite(call: ClusterCall): Promise<boolean> {
  const { options, terminal, client } = call
  const print = (text: string): void => void terminal.stderr.write(`${text}\n`)
  const configuration = readConfiguration(options, terminal.env)
  if (configuration.faults.length > 0) throw faultsError(configuration)
  const named = options.address === undefined ? [] : [parsePeer(options.address)]
  const [node, members, views] = await Promise.all([
    client.node(),
    client.members(),
    client.settings(),
  ])
  const settingOf = (name: string) => views.find((view) => view.name === name)!
  const listOf = (name: string): string[] =>
    String(settingOf(name).value)
      .split(/[\s,"']+/)
      .filter((word) => word !== '' && word !== 'none')
  const { value, source } = settingOf('key_file')
  const keys =
    configuration.settings.general.keyFile ??
    (node.keyed ? readClusterKeys(resolve(dirname(source), String(value))) : [randomBytes(32)])
  const others = members.filter(isOther)
  const addresses = [
    ...named,
    ...reachable(node.addresses),
    ...listOf('peer').map(parsePeer),
    ...others.flatMap((other) => reachable(other.addresses).slice(0, 1)),
  ]
  const peers = [...new Set(addresses.map(peerText))].slice(0, peersMax)
  const invitation = { cluster: node.cluster, keys, peers, latest: listOf('reducers.latest') }
  if (!node.keyed) {
    const warning = `These servers run without a key: ${namesOf(others)}. They share nothing with this one until you run "lampfield join" on each.`
    if (others.length > 0 && !(await confirm(call, `${warning} Generate a key?`))) return false
    for (const message of write(call, { ...invitation, peers: [] })) print(message)
    if (!(await restart(call, invitation))) print('Restart the node now, so that it uses the key.')
  }
  print(
    `Run "lampfield join" on each other server, and paste this line. It has the cluster key: keep it secret.`,
  )
  print(
    `They connect to ${peers.join(', ')}. If they reach this server by another address, add it with --address.`,
  )
  terminal.stdout.write(`${lineOf(invitation)}\n`)
  return true
}

export async function join(call: ClusterCall): Promise<boolean> {
  const { args, options, terminal, client } = call
  const print = (text: string): void => void terminal.stdout.write(`${text}\n`)
  const invitation = readInvitation(
    args.length > 0 && args[0] !== '-' ? args.join('') : await readLine(terminal),
  )
  const { keyFile: keys, cluster } = readConfiguration(options, terminal.env).settings.general
  const isAnother =
    keys?.every((key) => !invitation.keys.some((invited) => isDeepStrictEqual(invited, key))) ===
    true
  const others = isAnother ? (await client.members().catch(ifUnreachable([]))).filter(isOther) : []
  if (
    others.length > 0 &&
    !(await confirm(
      call,
      `This server shares states with ${namesOf(others)} under another key. Leave them?`,
    ))
  ) {
    return false
  }

  const running = await client.node().catch(ifUnreachable(undefined))
  const changesKey = isAnother || !(running?.keyed ?? keys !== undefined)
  const changesName = (running?.cluster ?? cluster) !== invitation.cluster
  if ((changesKey || changesName) && !(await acceptsMerge(call, invitation))) return false

  for (const message of write(call, invitation)) print(message)
  if (!(await restart(call, invitation))) {
    print('Restart the node now. "lampfield check" then shows which servers it reaches.')
    return true
  }
  const { reached, reasons } = await waitForServers(client)
  if (reached.length > 0) {
    print(
      `This server has joined the cluster ${invitation.cluster}, and reached ${namesOf(reached)}.`,
    )
  } else {
    print(
      `This server has reached no other server. It keeps trying ${invitation.peers.join(', ')}.`,
    )
    for (const reason of reasons) print(reason)
  }
  return reached.length > 0
}

/** Warns of the data that this node brings along. Only a person at a terminal is asked. */
async function acceptsMerge(call: ClusterCall, { cluster }: Invitation): Promise<boolean> {
  const warning = await lastingDataWarning(call.client, { cluster, isService: isService(call) })
  if (warning === undefined) return true

  warn(call.terminal, warning)
  return call.terminal.stdin.isTTY !== true || confirm(call, 'Join with this data?')
}

/** Whether the command is about the files of the service. */
const isService = ({ options, terminal }: ClusterCall): boolean =>
  options.dataDir === undefined && configurationFile(options, terminal.env) === systemConfFile

const isOther = ({ status }: Member): boolean => status === 'alive' || status === 'suspect'
const namesOf = (members: readonly Member[]): string => members.map(({ name }) => name).join(', ')

/**
 * One address for each host, IPv4 first. The bridges of containers and virtual machines lead to no
 * other server.
 */
function reachable(addresses: readonly string[]): string[] {
  const bridges = Object.entries(networkInterfaces()).filter(([name]) =>
    /^(docker|podman|virbr|cni|br-[0-9a-f]{12})/.test(name),
  )
  const isBridge = (address: string): boolean =>
    bridges.some(([, infos]) => infos?.some((info) => info.address === hostOf(address)))
  const sorted = addresses.toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
  const first = sorted.filter(
    (address, index) => index === 0 || hostOf(sorted[index - 1]!) !== hostOf(address),
  )
  const outside = first.filter((address) => !isLoopback(address) && !isBridge(address))
  return outside.length > 0 ? outside : first
}

function write({ options, terminal, client }: ClusterCall, invitation: Invitation): string[] {
  return writeClusterConf(
    configurationFile(options, terminal.env),
    client.dataDirectory,
    invitation,
  )
}

/** Reads until the end of the invitation, so that a person need not type Ctrl-D. */
async function readLine({ stdin, stderr }: Terminal): Promise<string> {
  if (stdin.isTTY === true) stderr.write('Paste the line that "lampfield invite" printed:\n')
  let text = ''
  const add = (part: unknown, done: () => void): void => {
    text += String(part)
    if (
      text.length > inputMaxCharacters ||
      hasLine(text) ||
      (stdin.isTTY === true && /\S\s*\n\s*\n$/.test(text))
    ) {
      done()
    }
  }
  await new Promise<void>((resolve) =>
    stdin.on('data', (part) => add(part, resolve)).on('end', resolve),
  )
  stdin.removeAllListeners('data').pause()
  return text
}

async function confirm(
  { options, terminal: { stdin, stderr } }: ClusterCall,
  prompt: string,
): Promise<boolean> {
  if (options.yes) return true

  const isYes = (await withPrompt(stdin, stderr, (ask) => ask(prompt))) === 'yes'
  if (!isYes) stderr.write('Nothing was changed. --yes skips the confirmation.\n')
  return isYes
}

/** Restarts the node if it is that of the service. Resolves with false if a person must do so. */
async function restart(call: ClusterCall, { cluster }: Invitation): Promise<boolean> {
  const { client } = call
  const readNode = (): Promise<NodeInfo | undefined> =>
    client.node().catch(ifUnreachable(undefined))
  const unit = await readUnit()
  const running = await readNode()
  const isOfUnit =
    running === undefined ? isService(call) && unit.isLoaded : unit.pid === running.pid
  if (!isOfUnit || !(await controlUnit('restart'))) return false

  // An older systemd does not wait until the node answers.
  await pollUntil(async () => (await readNode()) !== undefined, joinMs.most)
  const node = await client.node()
  if (node.keyed && node.cluster === cluster) return true
  throw invalid(
    'the node does not use the new settings, because a flag or a variable overrides them: "lampfield settings" shows which',
  )
}

/** Waits until the node has the states of all servers that it discovers, or is isolated. */
async function waitForServers(
  client: ControlClient,
): Promise<{ reached: Member[]; reasons: readonly string[] }> {
  const startedAt = Date.now()
  let reachedBefore = 0
  for (;;) {
    const [self, ...others] = await client.members()
    const reached = others.filter((other) => isOther(other) && other.complete)
    const isOver =
      Date.now() - startedAt > (self!.alarms.length > 0 ? joinMs.withReason : joinMs.most)
    const isSettled = reached.length > 0 && reached.length === reachedBefore
    if (isOver || isSettled) return { reached, reasons: self!.alarms }

    reachedBefore = reached.length
    await setTimeout(1000)
  }
}
