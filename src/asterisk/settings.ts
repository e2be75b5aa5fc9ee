/** An IP address and a port. */
export interface Address {
  readonly host: string
  readonly port: number
}

/** The `[asterisk]` section, read. */
export interface AsteriskSettings {
  /** `bridge` exchanges states with Asterisk. `observe` takes its states and tells it none. */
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
   * Which devices and mailboxes are taken from Asterisk (in), and which ones it is told (out).
   * Default: all.
   */
  readonly devicesIn?: RegExp
  readonly devicesOut?: RegExp
  /**
   * Devices that mean something else on each server. They are neither taken nor told, unless the
   * newest entry of a device counts.
   */
  readonly devicesLocal?: RegExp
  /** The switches of users that are the same on all servers. Default: none. */
  readonly follow?: readonly ('dnd' | 'forwarding')[]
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

export const addressText = ({ host, port }: Address): string =>
  host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
