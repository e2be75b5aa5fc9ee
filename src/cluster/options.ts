/** The options of a node, their defaults and their checks. */
import { hostname } from 'node:os'
import { isUint8Array } from 'node:util/types'
import {
  aBoolean,
  aFunction,
  anObject,
  aNumber,
  aString,
  checkedOptions,
  assertKind,
  strings,
  warnOnce,
  type Kind,
  type Kinds,
} from '../model/arguments.ts'
import { builtInChannel, builtInNames } from '../model/built-in-channels.ts'
import { aChannel, requireReducer } from '../model/channel.ts'
import type { AnyChannel, ChannelReference } from '../model/channel.ts'
import { parseEntityId } from '../model/entity-id.ts'
import { invalid } from '../model/error.ts'
import { nameFault } from '../model/name.ts'
import { parseListen, parsePeer } from './network/address.ts'
import {
  guardedLog,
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

const keysMax = 8
const channelsMax = 16

const aKey: Kind = {
  name: '32 bytes or 64 hexadecimal digits',
  test: (value) => isUint8Array(value) || aString.test(value),
}

const kinds: Kinds<NodeOptions> = {
  cluster: aString,
  entityId: aString,
  name: aString,
  dataDirectory: aString,
  channels: { name: 'an array', test: Array.isArray },
  latestDevices: strings,
  listen: strings,
  peers: strings,
  mdns: aBoolean,
  clusterKey: { ...aKey, test: (value) => [value].flat().every(aKey.test) },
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

const channelKinds: Kinds<ChannelOption> = {
  channel: aChannel,
  publish: aBoolean,
  subscribe: aBoolean,
}

/** Checks the options. Throws `invalid-argument`. */
export function readOptions(given: NodeOptions): Settings {
  const options = checkedOptions('createNode', given, kinds)
  // A secret that was not found must not open the cluster.
  if (given.clusterKey === null) assertKind('the option clusterKey of createNode', null, aKey)
  if ('clusterKey' in given && given.clusterKey === undefined) {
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
    const fault = nameFault(value, 64)
    if (fault !== undefined) {
      throw invalid(`the option ${option} is ${JSON.stringify(value)}: ${fault}`)
    }
  }
  if (!(heartbeatMs >= 100 && heartbeatMs <= 60_000)) {
    throw invalid(`heartbeatMs is ${heartbeatMs}: use 100 to 60000`)
  }
  if (!(Number.isInteger(entriesMax) && entriesMax > 0)) {
    throw invalid(`entriesMax is ${entriesMax}: use a whole number above 0`)
  }
  if (![undefined, 'everyone', 'known'].includes(options.admit)) {
    throw invalid(`admit is ${options.admit}: use everyone or known`)
  }
  const clusterKeys = [clusterKey].flat().map(readClusterKey)
  if (clusterKeys.length > keysMax) {
    throw invalid(`there are ${clusterKeys.length} cluster keys: use at most ${keysMax}`)
  }
  return {
    clock: systemClock,
    identity: createIdentity,
    ...options,
    log: guardedLog(options.log ?? defaultLog),
    cluster,
    entityId: entityId === undefined ? undefined : parseEntityId(entityId),
    name,
    channels: readChannels(options),
    listen: (options.listen ?? []).map(parseListen),
    peers: (options.peers ?? []).map(parsePeer),
    clusterKeys,
    heartbeatMs,
    entriesMax,
  }
}

function readClusterKey(key: Uint8Array | string): Uint8Array {
  if (typeof key !== 'string' && key.length !== 32) {
    throw invalid(`a cluster key has 32 bytes, and this one has ${key.length}`)
  }
  if (typeof key !== 'string') return key
  // A file or a variable can end with a line feed.
  const digits = key.trim()
  if (/^[0-9a-f]{64}$/i.test(digits)) return Buffer.from(digits, 'hex')
  const seen = digits.length === 64 ? 'other characters' : `${digits.length} characters`
  throw invalid(
    `a cluster key that is a string has 64 hexadecimal digits, and this one has ${seen}`,
  )
}

function readChannels(options: NodeOptions): Map<string, OpenChannel> {
  const { channels = ['device_state', 'mwi'], latestDevices = [], dataDirectory, storage } = options
  const open = new Map<string, OpenChannel>()
  for (const option of channels) {
    const role = isChannelOption(option) ? option : { channel: option }
    assertKind('an item of the option channels', role.channel, aChannel)
    const {
      channel: reference,
      publish = true,
      subscribe = true,
    } = checkedOptions('an item of channels', role, channelKinds)
    const channel = typeof reference === 'string' ? builtIn(reference, latestDevices) : reference
    if (open.has(channel.name)) throw invalid(`the channel ${channel.name} is given twice`)

    const isOwnPersistent = typeof reference !== 'string' && Boolean(channel.persistent)
    const hasStore = dataDirectory !== undefined || storage !== undefined
    if (isOwnPersistent && !hasStore) {
      process.emitWarning(
        `the channel ${channel.name} is persistent, but nothing is saved: give createNode a dataDirectory`,
      )
    }
    open.set(channel.name, {
      channel,
      publish,
      subscribe,
      rule: channel.rule ?? requireReducer(channel, '').name,
    })
  }
  if (open.size > channelsMax) {
    throw invalid(`there are ${open.size} channels: use at most ${channelsMax}`)
  }
  return open
}

const isChannelOption = (option: ChannelOption | ChannelReference): option is ChannelOption =>
  anObject.test(option) && 'channel' in (option as object)

function builtIn(name: string, latestDevices: readonly string[]): AnyChannel {
  const channel = builtInChannel(name)
  if (channel !== undefined) return channel.define(latestDevices)
  throw invalid(
    `"${name}" is not a built-in channel: use ${builtInNames.join(', ')} or a definition from defineChannel`,
  )
}
