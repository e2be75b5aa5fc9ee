/** The table of the built-in channels, for all code that handles a channel by its name. */
import {
  databaseChannel,
  deviceStateChannel,
  mwiChannel,
  type BuiltInValues,
  type Channel,
} from './channel.ts'
import { deviceName } from './device-name.ts'
import { parseMailbox } from './mailbox.ts'

export type BuiltInName = keyof BuiltInValues

/** One built-in channel: its definition, and how people write its keys and read its values. */
interface BuiltIn<Value> {
  /** Returns the definition for a node with these patterns in its option `latestDevices`. */
  define(latestDevices: readonly string[]): Channel<Value>
  /**
   * Returns the key that a person means, or throws `invalid-argument`. `isKnown` tells whether the
   * cluster has a key exactly as it was written.
   */
  parseKey(written: string, isKnown?: (key: string) => boolean): string
  /** Returns a value as people read it. */
  format(value: Value): string
  /** Whether it is one of Asterisk's events, which `publish_event` and `subscribe_event` choose. */
  readonly isEvent: boolean
}

export const builtInChannels: { readonly [Name in BuiltInName]: BuiltIn<BuiltInValues[Name]> } = {
  device_state: {
    define: deviceStateChannel,
    parseKey: deviceName,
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

export const builtInNames = Object.keys(builtInChannels) as readonly BuiltInName[]

export const eventNames: readonly BuiltInName[] = builtInNames.filter(
  (name) => builtInChannels[name].isEvent,
)

/** Returns the row of a channel, or undefined for a channel that an application defines. */
export function builtInChannel(name: string): BuiltIn<unknown> | undefined {
  return Object.hasOwn(builtInChannels, name) ? builtInChannels[name as BuiltInName] : undefined
}
