/** The table of the built-in channels, for all code that handles a channel by its name. */
import {
  databaseChannel,
  createDeviceStateChannel,
  mwiChannel,
  type BuiltInValues,
  type Channel,
} from './channel.ts'
import { normalizeDeviceName } from './device-name.ts'
import { parseMailbox } from './mailbox.ts'

export type BuiltInChannelName = keyof BuiltInValues

/** One built-in channel: its definition, and how people write its keys and read its values. */
interface BuiltInChannel<Value> {
  /** Returns the definition for a node with these patterns in its option `latestDevices`. */
  define(latestDevices: readonly string[]): Channel<Value>
  /**
   * Returns the key that a person means, or throws `invalid-argument`. `isKnown` tells whether the
   * cluster has a key exactly as it was written.
   */
  parseKey(input: string, isKnown?: (key: string) => boolean): string
  /** Returns a value as people read it. */
  format(value: Value): string
  /** Whether it is one of Asterisk's events, which `publish_event` and `subscribe_event` choose. */
  readonly isEvent: boolean
}

export const builtInChannels: {
  readonly [Name in BuiltInChannelName]: BuiltInChannel<BuiltInValues[Name]>
} = {
  device_state: {
    define: createDeviceStateChannel,
    parseKey: normalizeDeviceName,
    format: String,
    isEvent: true,
  },
  mwi: {
    define: () => mwiChannel,
    parseKey: parseMailbox,
    format: ({ newMessages, oldMessages }) => `${newMessages} new, ${oldMessages} old`,
    isEvent: true,
  },
  shared_db: {
    define: () => databaseChannel,
    parseKey: String,
    format: String,
    isEvent: false,
  },
}

export const builtInChannelNames = Object.keys(builtInChannels) as readonly BuiltInChannelName[]

export const eventChannelNames: readonly BuiltInChannelName[] = builtInChannelNames.filter(
  (name) => builtInChannels[name].isEvent,
)

/** Returns the row of a channel, or undefined for a channel that an application defines. */
export function findBuiltInChannel(name: string): BuiltInChannel<unknown> | undefined {
  return Object.hasOwn(builtInChannels, name)
    ? builtInChannels[name as BuiltInChannelName]
    : undefined
}
