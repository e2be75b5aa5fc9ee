/** The settings of the bridge. */
import type { UserFeatureName } from '../model/user-features.ts'

/** An IP address and a port. */
export interface Address {
  readonly host: string
  readonly port: number
}

/** The `[asterisk]` section, read. */
export interface AsteriskSettings {
  /** `bridge` exchanges states with Asterisk. `observe` receives its states and sends none. */
  readonly mode: 'bridge' | 'observe'
  /** Where this node receives SIP over UDP. */
  readonly sipListen: Address
  /** The address of a UDP transport of Asterisk. */
  readonly asterisk: Address
  /** Names the sections in pjsip.conf. */
  readonly name: string
  /** Only for an endpoint to which the user added `auth`. */
  readonly credentials?: Credentials
  /**
   * Which devices and mailboxes are accepted from Asterisk (in), and which are sent to it (out).
   * Default: all.
   */
  readonly devicesIn?: RegExp
  readonly devicesOut?: RegExp
  /**
   * Devices that mean something else on each server. They are not shared, unless they have the
   * reducer `latest`.
   */
  readonly devicesLocal?: RegExp
  /** The features of users that are the same on all servers. Default: none. */
  readonly follow?: readonly UserFeatureName[]
  readonly mailboxesIn?: RegExp
  readonly mailboxesOut?: RegExp
  /**
   * Whether all servers read the same voicemail messages. Default: `auto`, which means that this is
   * not known.
   */
  readonly mailboxStorage?: 'auto' | 'separate' | 'shared'
}

export interface Credentials {
  readonly username: string
  readonly password: string
}

export const formatAddress = ({ host, port }: Address): string =>
  host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
