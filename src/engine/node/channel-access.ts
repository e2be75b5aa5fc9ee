/** Finds the channel that an application names, and checks that the node may use it in that way. */
import { assertArgumentType } from '../model/arguments.ts'
import { aChannel, type AnyChannel, type ChannelReference } from '../model/channel.ts'
import { LampfieldError } from '../model/error.ts'
import type { ConfiguredChannel, Settings } from '../options.ts'

type ChannelSettings = Pick<Settings, 'channels' | 'wording'>

export const requireChannel = (
  settings: ChannelSettings,
  reference: ChannelReference,
): AnyChannel => lookUpChannel(settings, reference).channel

export function requirePublishedChannel(
  settings: ChannelSettings,
  reference: ChannelReference,
): AnyChannel {
  const { channel, publish } = lookUpChannel(settings, reference)
  if (publish) return channel
  throw new LampfieldError(
    'channel-closed',
    `this node does not publish the channel ${channel.name}`,
  )
}

export function requireSubscribedChannel(
  settings: ChannelSettings,
  reference: ChannelReference,
): AnyChannel {
  const { channel, subscribe } = lookUpChannel(settings, reference)
  if (subscribe) return channel
  throw new LampfieldError(
    'channel-closed',
    `this node does not subscribe to the channel ${channel.name}`,
  )
}

function lookUpChannel(
  { channels, wording }: ChannelSettings,
  reference: ChannelReference,
): ConfiguredChannel {
  assertArgumentType('a channel', reference, aChannel)
  const name = typeof reference === 'string' ? reference : reference.name
  const configuredChannel = channels.get(name)
  if (configuredChannel !== undefined) return configuredChannel
  throw new LampfieldError(
    'channel-closed',
    `this node has no channel ${name}: ${wording.openChannel}`,
  )
}
