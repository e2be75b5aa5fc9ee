/** Types for the settings of the bridge. */
import type { UserFeatureName } from '../states/user-features.ts'

/** An IP address or host name, and a port. */
export interface Address {
  readonly host: string
  readonly port: number
}

/** The parsed `[asterisk]` section of the configuration file. */
export interface AsteriskSettings {
  /** `bridge` exchanges states in both directions. `observe` only receives Asterisk's states. */
  readonly mode: 'bridge' | 'observe'
  /** The address on which this node listens for SIP over UDP. */
  readonly sipListen: Address
  /** The address of one of Asterisk's UDP transports. */
  readonly asterisk: Address
  /** Base name of the sections that Lampfield generates for pjsip.conf. */
  readonly name: string
  /**
   * SIP digest credentials with which the node authenticates to Asterisk. If set, the generated
   * endpoint gets an `auth` section. Call forwarding is not replicated without them.
   */
  readonly credentials?: Credentials
  /**
   * The `…In` patterns select which devices and mailboxes are accepted from Asterisk, and the
   * `…Out` patterns which are sent to Asterisk. By default, all are exchanged.
   */
  readonly devicesIn?: RegExp
  readonly devicesOut?: RegExp
  /**
   * Matches devices whose name means something different on each server. Such a device is not
   * replicated, unless it uses the `latest` reducer.
   */
  readonly devicesLocal?: RegExp
  /** The devices of this server's trunks. Asterisk gets no states of other servers for them. */
  readonly trunk?: readonly string[]
  /** The slots of this server's parking lots, as ranges. They are treated like its trunks. */
  readonly parkingSlots?: readonly string[]
  /** The device prefixes that hints spell differently from Asterisk, such as `custom:`. */
  readonly hintPrefix?: readonly string[]
  /** User features, such as do not disturb, to replicate across all servers. Default: none. */
  readonly follow?: readonly UserFeatureName[]
  readonly mailboxesIn?: RegExp
  readonly mailboxesOut?: RegExp
  /**
   * Whether all servers read the same voicemail storage. With the default, `auto`, the bridge
   * guesses from Asterisk's reports.
   */
  readonly mailboxStorage?: 'auto' | 'separate' | 'shared'
  /** The name or entity ID of the server of which this one is a warm spare. */
  readonly copyOf?: string
}

export interface Credentials {
  readonly username: string
  readonly password: string
}

export const formatAddress = ({ host, port }: Address): string =>
  host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
