/** The options of a node, their defaults and their checks. */
import { hostname } from 'node:os'
import { isUint8Array } from 'node:util/types'
import {
  aBoolean,
  aFunction,
  anObject,
  aNumber,
  aString,
  validateOptions,
  assertArgumentType,
  aStringArray,
  warnOnce,
  type ArgumentType,
  type OptionTypes,
} from '../model/arguments.ts'
import { findBuiltInChannel, builtInChannelNames } from '../model/built-in-channels.ts'
import { aChannel, requireReducer } from '../model/channel.ts'
import type { AnyChannel, ChannelReference } from '../model/channel.ts'
import { parseEntityId } from '../model/entity-id.ts'
import { invalidArgument } from '../model/error.ts'
import { nameErrorMessage } from '../model/name.ts'
import { parseListenAddress, parsePeerAddress } from './network/address.ts'
import {
  ignoringLogErrors,
  logLevels,
  defaultLog,
  systemClock,
  type Clock,
  type Log,
} from './environment.ts'
import { createIdentity, type Identity } from './network/identity.ts'
import type { Network } from './network/network.ts'
import type { Storage } from './storage/storage.ts'

/** How a node takes part in a channel. */
export interface ChannelOption {
  /** `device_state`, `mwi`, `shared_db` (the values of `lampfield db`), or your own definition. */
  readonly channel: ChannelReference
  /** Default true. */
  readonly publish?: boolean
  /** Default true. */
  readonly subscribe?: boolean
}

/** The options of `createNode`. The defaults work on one local network. */
export interface NodeOptions {
  /** Nodes with the same cluster name and cluster key find each other. Default `lampfield`. */
  readonly cluster?: string
  /**
   * Six bytes such as `01:23:45:67:89:ab`. Default: the one that the data directory keeps; at the
   * first start, one that is derived from this machine and the directory.
   */
  readonly entityId?: string
  /** The display name. Default: the host name. */
  readonly name?: string
  /**
   * Where the node saves its entity ID, persistent entries and the addresses of other nodes.
   * Default: it keeps nothing.
   */
  readonly dataDirectory?: string
  /** Default: `device_state` and `mwi`. */
  readonly channels?: readonly (ChannelOption | ChannelReference)[]
  /**
   * Device patterns, such as `Custom:night*`, for which the last write wins. All others are
   * combined as in Asterisk.
   */
  readonly latestDevices?: readonly string[]
  /**
   * Addresses to listen on: `10.0.0.7:4001` or multiaddresses. Discovery uses the same network
   * interfaces. Default: port 4001 on all of them, or a free port if another program has it.
   */
  readonly listen?: readonly string[]
  /**
   * Addresses of other nodes that multicast DNS does not reach: `pbx2.example.com`, `10.0.0.7:4002`
   * or multiaddresses.
   */
  readonly peers?: readonly string[]
  /** Whether to find nodes on the local network by multicast DNS. Default true. */
  readonly mdns?: boolean
  /**
   * The cluster key: 32 bytes, or 64 hexadecimal digits. Only nodes with the same key can connect.
   * To replace a key while the cluster runs, give several: the first one is used to connect with
   * others, and all are accepted. Default: everyone on the network can join. An explicit
   * `undefined`, such as a missing environment variable, causes a process warning; `[]` does not.
   */
  readonly clusterKey?: Uint8Array | string | readonly (Uint8Array | string)[] | undefined
  /**
   * Who can connect while there is no cluster key. `known`: loopback, private addresses, servers
   * that mDNS discovers on the local link, `peers`, and the addresses of members. Default
   * `everyone`, with an alarm if this node has a public address.
   */
  readonly admit?: 'everyone' | 'known'
  /**
   * Milliseconds between two heartbeats, from 100 to 60,000. A silent node is dropped within 3 of
   * them, whatever the size of the cluster. One that stalls for 2 of them is not. When many of n
   * nodes fall silent together, it takes up to 2.5 + max(n, 10) / 4. The timeout of one across a
   * WAN link is at least 15 s. Use the same value on all nodes. Default 1000.
   */
  readonly heartbeatMs?: number
  /**
   * How many entries the cluster can have, at some 900 bytes each. Above 90 % of it, a node over
   * its share cannot add keys. Smaller nodes still can, so a node stores up to twice as many. It
   * ignores a node that alone has more than this. Default 250,000.
   */
  readonly entriesMax?: number
  /**
   * For example `console`. The level debug has each connection, sync and status change. Default:
   * silent, except that an internal error becomes a warning of the process.
   */
  readonly log?: Log
  readonly clock?: Clock
  /** Replaces libp2p, for tests. */
  readonly network?: () => Network
  /** Replaces the data directory, for tests. The node closes it. */
  readonly storage?: () => Promise<Storage>
  /** Replaces the keys, for tests. */
  readonly identity?: () => Identity
  /** @internal How many deletions of a channel are remembered, for tests. */
  readonly deletionsMax?: number
}

/** A channel of a running node. */
export interface OpenChannel {
  readonly channel: AnyChannel
  readonly publish: boolean
  readonly subscribe: boolean
  /** Must be equal on all nodes. */
  readonly rule: string
}

/** Checked options with their defaults. */
export interface Settings extends Omit<NodeOptions, 'clusterKey' | 'channels' | 'latestDevices'> {
  readonly cluster: string
  readonly name: string
  readonly channels: ReadonlyMap<string, OpenChannel>
  readonly listen: readonly string[]
  readonly peers: readonly string[]
  readonly clusterKeys: readonly Uint8Array[]
  readonly heartbeatMs: number
  readonly entriesMax: number
  readonly log: Log
  readonly clock: Clock
  readonly identity: () => Identity
}

const maxClusterKeys = 8
const maxChannels = 16

const aClusterKey: ArgumentType = {
  name: '32 bytes or 64 hexadecimal digits',
  test: (value) => isUint8Array(value) || aString.test(value),
}

const nodeOptionTypes: OptionTypes<NodeOptions> = {
  cluster: aString,
  entityId: aString,
  name: aString,
  dataDirectory: aString,
  channels: { name: 'an array', test: Array.isArray },
  latestDevices: aStringArray,
  listen: aStringArray,
  peers: aStringArray,
  mdns: aBoolean,
  clusterKey: { ...aClusterKey, test: (value) => [value].flat().every(aClusterKey.test) },
  admit: aString,
  heartbeatMs: aNumber,
  entriesMax: aNumber,
  log: { name: 'a Log', test: (value) => logLevels.some((level) => aFunction.test(value[level])) },
  clock: {
    name: 'a Clock',
    test: ({ wallMs, now, after }) => [wallMs, now, after].every(aFunction.test),
  },
  network: aFunction,
  storage: aFunction,
  identity: aFunction,
  deletionsMax: aNumber,
}

const channelOptionTypes: OptionTypes<ChannelOption> = {
  channel: aChannel,
  publish: aBoolean,
  subscribe: aBoolean,
}

/** Checks the options. Throws `invalid-argument`. */
export function readOptions(rawOptions: NodeOptions): Settings {
  const options = validateOptions('createNode', rawOptions, nodeOptionTypes)
  // A secret that was not found must not open the cluster.
  if (rawOptions.clusterKey === null) {
    assertArgumentType('the option clusterKey of createNode', null, aClusterKey)
  }
  if ('clusterKey' in rawOptions && rawOptions.clusterKey === undefined) {
    warnOnce(
      'the option clusterKey of createNode is undefined, so hosts can join without a key: ' +
        'give the key, or [] for an open cluster',
    )
  }

  const {
    cluster = 'lampfield',
    name = hostname(),
    entityId,
    clusterKey = [],
    heartbeatMs = 1000,
    entriesMax = 250_000,
  } = options
  for (const [option, value] of Object.entries({ cluster, name })) {
    const errorMessage = nameErrorMessage(value, 64)
    if (errorMessage !== undefined) {
      throw invalidArgument(`the option ${option} is ${JSON.stringify(value)}: ${errorMessage}`)
    }
  }
  if (!(heartbeatMs >= 100 && heartbeatMs <= 60_000)) {
    throw invalidArgument(`heartbeatMs is ${heartbeatMs}: use 100 to 60000`)
  }
  if (!(Number.isInteger(entriesMax) && entriesMax > 0)) {
    throw invalidArgument(`entriesMax is ${entriesMax}: use a whole number above 0`)
  }
  if (![undefined, 'everyone', 'known'].includes(options.admit)) {
    throw invalidArgument(`admit is ${options.admit}: use everyone or known`)
  }
  const clusterKeys = [clusterKey].flat().map(readClusterKey)
  if (clusterKeys.length > maxClusterKeys) {
    throw invalidArgument(
      `there are ${clusterKeys.length} cluster keys: use at most ${maxClusterKeys}`,
    )
  }
  return {
    clock: systemClock,
    identity: createIdentity,
    ...options,
    log: ignoringLogErrors(options.log ?? defaultLog),
    cluster,
    entityId: entityId === undefined ? undefined : parseEntityId(entityId),
    name,
    channels: readChannels(options),
    listen: (options.listen ?? []).map(parseListenAddress),
    peers: (options.peers ?? []).map(parsePeerAddress),
    clusterKeys,
    heartbeatMs,
    entriesMax,
  }
}

function readClusterKey(key: Uint8Array | string): Uint8Array {
  if (typeof key !== 'string' && key.length !== 32) {
    throw invalidArgument(`a cluster key has 32 bytes, and this one has ${key.length}`)
  }
  if (typeof key !== 'string') return key
  // A file or a variable can end with a line feed.
  const digits = key.trim()
  if (/^[0-9a-f]{64}$/i.test(digits)) return Buffer.from(digits, 'hex')
  const actual = digits.length === 64 ? 'other characters' : `${digits.length} characters`
  throw invalidArgument(
    `a cluster key that is a string has 64 hexadecimal digits, and this one has ${actual}`,
  )
}

function readChannels(options: NodeOptions): Map<string, OpenChannel> {
  const { channels = ['device_state', 'mwi'], latestDevices = [], dataDirectory, storage } = options
  const openChannels = new Map<string, OpenChannel>()
  for (const option of channels) {
    const role = isChannelOption(option) ? option : { channel: option }
    assertArgumentType('an item of the option channels', role.channel, aChannel)
    const {
      channel: reference,
      publish = true,
      subscribe = true,
    } = validateOptions('an item of channels', role, channelOptionTypes)
    const channel =
      typeof reference === 'string' ? defineBuiltInChannel(reference, latestDevices) : reference
    if (openChannels.has(channel.name)) {
      throw invalidArgument(`the channel ${channel.name} is given twice`)
    }

    const isCustomPersistent = typeof reference !== 'string' && Boolean(channel.persistent)
    const hasStore = dataDirectory !== undefined || storage !== undefined
    if (isCustomPersistent && !hasStore) {
      process.emitWarning(
        `the channel ${channel.name} is persistent, but nothing is saved: give createNode a dataDirectory`,
      )
    }
    openChannels.set(channel.name, {
      channel,
      publish,
      subscribe,
      rule: channel.rule ?? requireReducer(channel, '').name,
    })
  }
  if (openChannels.size > maxChannels) {
    throw invalidArgument(`there are ${openChannels.size} channels: use at most ${maxChannels}`)
  }
  return openChannels
}

const isChannelOption = (option: ChannelOption | ChannelReference): option is ChannelOption =>
  anObject.test(option) && 'channel' in (option as object)

function defineBuiltInChannel(name: string, latestDevices: readonly string[]): AnyChannel {
  const channel = findBuiltInChannel(name)
  if (channel !== undefined) return channel.define(latestDevices)
  throw invalidArgument(
    `"${name}" is not a built-in channel: use ${builtInChannelNames.join(', ')} or a definition from defineChannel`,
  )
}
