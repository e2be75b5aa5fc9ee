/** Turns the settings of the daemon into a node and its bridge, and into what they tell of themselves. */
import { join } from 'node:path'
import { Bridge } from '../../asterisk/bridge.ts'
import { addressText } from '../../asterisk/settings.ts'
import { withNames } from '../../asterisk/sip/named-hosts.ts'
import { systemUdp } from '../../asterisk/sip/udp.ts'
import { followUsers } from '../../asterisk/state/users.ts'
import { systemClock, type Log } from '../../cluster/environment.ts'
import { hostOf, portOf } from '../../cluster/network/address.ts'
import { interfaceEntityId } from '../../cluster/network/identity.ts'
import { createNode, type Node } from '../../cluster/node.ts'
import { isStoreOf01 } from '../../cluster/storage/compat-0.1.ts'
import { builtInChannels, builtInNames } from '../../model/built-in-channels.ts'
import type { ChannelRole } from '../../model/channel.ts'
import type { Configuration } from '../configuration/configuration.ts'
import { bridgeSettings, type Settings } from '../configuration/settings.ts'

export function nodeOf({ settings: { general, reducers }, views }: Configuration, log: Log): Node {
  const usesDefaultDirectory = views.some(
    ({ name, source }) => name === 'data_dir' && source === 'default',
  )
  const keepsEntityId = isStoreOf01(join(general.dataDir, 'store'))
  return createNode({
    cluster: general.cluster,
    name: general.name,
    // Asterisk takes the same one. Further nodes on this machine have other directories, and need
    // others. Version 0.1 kept its own.
    entityId:
      general.entityId ??
      (usesDefaultDirectory && !keepsEntityId ? interfaceEntityId() : undefined),
    dataDirectory: general.dataDir,
    channels: channelRoles(general),
    latestDevices: reducers.latest,
    listen: general.listen,
    peers: general.peer,
    mdns: general.mdns,
    clusterKey: general.keyFile ?? [],
    admit: general.admit,
    heartbeatMs: general.heartbeatMs,
    entriesMax: general.entriesMax,
    log,
  })
}

/** Undefined unless Asterisk is set up. */
export function bridgeOf(settings: Settings, node: Node, log: Log): Bridge | undefined {
  const { general, asterisk, reducers } = settings
  if (asterisk.mode === 'off') return undefined

  followUsers(node, new Map(asterisk.user), log)
  const journalFile = join(general.dataDir, 'asterisk.journal')
  return new Bridge({
    node,
    settings: bridgeSettings(settings),
    latestDevices: reducers.latest,
    journalFile,
    udp: withNames(systemUdp, asterisk.asterisk.host, systemClock),
    entityFixed: general.entityId !== undefined,
    log,
  })
}

/** All that a firewall must know, but for the page, which has a line of its own. */
export function portsOf({ general, asterisk }: Settings, node: Node): string[] {
  const tcpPorts = [...new Set(node.addresses().map(portOf))].sort((a, b) => a - b)
  const ports = [`TCP port ${tcpPorts.join(' and ')} for other nodes`]
  if (general.mdns) ports.push('UDP port 5353 for mDNS')
  if (asterisk.mode !== 'off') ports.push(`UDP ${addressText(asterisk.sipListen)} for Asterisk`)
  return ports
}

/** The settings choose the events of a node. It always takes part in the other channels. */
function channelRoles({ publishEvent, subscribeEvent }: Settings['general']): ChannelRole[] {
  const roles = builtInNames.map((channel) => {
    const { isEvent } = builtInChannels[channel]
    return {
      channel,
      publish: !isEvent || publishEvent.includes(channel),
      subscribe: !isEvent || subscribeEvent.includes(channel),
    }
  })
  return roles.filter(({ publish, subscribe }) => publish || subscribe)
}

/** Where other machines reach the page. Undefined if they do not. */
export function pageAddress(
  url: string | undefined,
  addresses: readonly string[],
): string | undefined {
  if (url === undefined || /\/\/(127\.|\[::1\])/.test(url)) return undefined
  const own = addresses
    .map(hostOf)
    .find((host) => /^[\d.]+$/.test(host) && !host.startsWith('127.'))
  return own === undefined ? undefined : url.replace(/0\.0\.0\.0|\[::\]/, own)
}
