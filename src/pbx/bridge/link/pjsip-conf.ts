/**
 * Generates the pjsip.conf sections that let Asterisk and its Lampfield node exchange device and
 * mailbox states over SIP. The node's endpoint can also be generated for pjsip_wizard.conf.
 */
import { isIP } from 'node:net'
import { formatAddress, type AsteriskSettings } from '../settings.ts'

/**
 * Lifetime of the SIP publications that Asterisk sends to the node. If no state changes for this
 * long, Asterisk sends an empty PUBLISH to refresh the publication.
 */
const expirationSeconds = 60

/** Server-specific options for the generated pjsip.conf sections. */
export interface PjsipOptions {
  /** Name of the PJSIP transport that Asterisk publishes over. By default, Asterisk picks one. */
  readonly transport?: string | undefined
  /**
   * Whether to include the endpoint. Pass false if `formatWizardConf` defines it. Default: true.
   */
  readonly hasEndpoint?: boolean
  /** Whether Asterisk can identify the node by its port, if that is known. Old releases cannot. */
  readonly canMatchPort?: boolean
}

/**
 * Returns a message for each setting that Asterisk would misread, and for which its configuration
 * files or SIP have no escape. The messages never contain the password.
 */
export function findUnwritableSettings({ name, credentials }: AsteriskSettings): string[] {
  const messages: string[] = []
  // The name is used in section headers, in SIP URIs and in the dialplan.
  if (/[^!-~]|[;@\]:<>"]/.test(name)) {
    messages.push(
      `Asterisk cannot use the name ${JSON.stringify(name)} in [asterisk] of lampfield.conf: ` +
        'use only ASCII letters, digits, "-", "_" and ".".',
    )
  }
  if (credentials === undefined) return messages

  const { username, password } = credentials
  if (!isConfValue(username) || /"|\\$/.test(username)) {
    messages.push(
      `Asterisk cannot use the username ${JSON.stringify(username)} in [asterisk] of lampfield.conf: ` +
        'remove any quotation marks, surrounding spaces and final backslash.',
    )
  }
  if (!isConfValue(password)) {
    messages.push(
      'Asterisk cannot use the password or password_file in [asterisk] of lampfield.conf: ' +
        `write one line of 1 to ${maxConfValueBytes} bytes that neither begins nor ends with a space.`,
    )
  }
  return messages
}

/** Asterisk skips a line of 8 KiB, and escaping can double the length of a value. */
const maxConfValueBytes = 4000

/** Asterisk trims a value, and has no quotation marks that would prevent it. */
const isConfValue = (text: string): boolean =>
  /^(?![\0- ])[^\0\r\n]+(?<![\0- ])$/.test(text) && Buffer.byteLength(text) <= maxConfValueBytes

/** Returns the pjsip.conf sections that make Asterisk exchange its states with this node. */
export function formatPjsipConf(settings: AsteriskSettings, options: PjsipOptions = {}): string {
  const { transport, hasEndpoint = true } = options
  const { name, sipListen } = settings
  const formatOutboundPublish = (event: string): string => `type=outbound-publish
server_uri=sip:${name}@${formatAddress(sipListen)}
event=${event}
expiration=${expirationSeconds}${formatTransportLine(transport)}`
  return `; Printed by "lampfield asterisk config". Include this file in pjsip.conf, then run "core reload" in Asterisk.
${hasEndpoint ? formatEndpointConf(settings, options) : ''}
[${name}-devicestate]
${formatOutboundPublish('asterisk-devicestate')}

[${name}-mwi]
${formatOutboundPublish('asterisk-mwi')}

[${name}]
type=inbound-publication
endpoint=${name}
event_asterisk-devicestate=${name}
event_asterisk-mwi=${name}

[${name}]
type=asterisk-publication
devicestate_publish=${name}-devicestate
mailboxstate_publish=${name}-mwi
device_state=yes
mailbox_state=yes
`
}

function formatEndpointConf(
  settings: AsteriskSettings,
  { transport, canMatchPort }: PjsipOptions,
): string {
  const { name, credentials } = settings
  const authConf =
    credentials === undefined
      ? ''
      : `
[${name}-auth]
type=auth
auth_type=userpass
username=${escapeConfValue(credentials.username)}
password=${escapeConfValue(credentials.password)}
`
  const authLine = credentials === undefined ? '' : `\nauth=${name}-auth`
  // If the node listens on a host name, have Asterisk identify the node by username instead of by
  // address. Asterisk would resolve the name only once, and a container's address changes.
  const hasIpAddress = isIP(settings.sipListen.host) > 0
  const identifySection = `
; Of all sections that match an address, Asterisk takes the one whose name comes first.
[0-${name}-identify]
type=identify
endpoint=${name}
match=${identifyMatchOf(settings, canMatchPort)}
`
  return `
[${name}]
type=endpoint
identify_by=${hasIpAddress ? 'ip' : 'username'}
message_context=${name}-switch${formatTransportLine(transport)}${authLine}
${hasIpAddress ? identifySection : ''}${authConf}`
}

/**
 * Returns the node's SIP endpoint in the format of pjsip_wizard.conf. This is for an Asterisk that
 * loads its endpoints from a database instead of pjsip.conf, but still reads the wizard file.
 */
export function formatWizardConf(
  settings: AsteriskSettings,
  { transport, canMatchPort }: PjsipOptions = {},
): string {
  const { name, sipListen, credentials } = settings
  const authConf =
    credentials === undefined
      ? ''
      : `accepts_auth=yes
inbound_auth/username=${escapeConfValue(credentials.username)}
inbound_auth/password=${escapeConfValue(credentials.password)}
`
  return `[${name}]
type=wizard
remote_hosts=${formatAddress(sipListen)}
aor/contact=
identify/match=${identifyMatchOf(settings, canMatchPort)}
endpoint/identify_by=ip
endpoint/message_context=${name}-switch${formatTransportLine(transport)}
${authConf}`
}

/**
 * Returns the `match` value by which Asterisk recognises the node's requests. It includes the port,
 * because any user of the machine can send from the node's IP address.
 *
 * An Asterisk that may be too old to match a port relies on the password instead. The node must then
 * have a loopback address of its own, or Asterisk would take local trunks for the node.
 */
function identifyMatchOf(
  { sipListen, credentials }: AsteriskSettings,
  canMatchPort = false,
): string {
  const hasOwnAddress = sipListen.host.startsWith('127.') && sipListen.host !== '127.0.0.1'
  const omitsPort = !canMatchPort && credentials !== undefined && hasOwnAddress
  return omitsPort ? sipListen.host : formatAddress(sipListen)
}

const formatTransportLine = (transport: string | undefined): string =>
  transport === undefined ? '' : `\ntransport=${escapeConfValue(transport)}`

/** A leading `>` gets a space, because Asterisk would read `=>` as the assignment operator. */
const escapeConfValue = (text: string): string => text.replaceAll(';', '\\;').replace(/^>/, ' >')
