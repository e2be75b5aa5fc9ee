/** The sections of pjsip.conf with which Asterisk and its node publish to each other. */
import { isIP } from 'node:net'
import { addressText, type AsteriskSettings } from '../settings.ts'

/** Asterisk repeats its last publication after this time without a change. */
const expirationS = 60

/** What the block must respect on one server. */
export interface PjsipOptions {
  /** The transport by which Asterisk publishes. Default: Asterisk chooses. */
  readonly transport?: string | undefined
  /** False if `wizardConf` makes the endpoint. Default: true. */
  readonly hasEndpoint?: boolean
}

/** The block of pjsip.conf that makes Asterisk exchange its states with this node. */
export function pjsipConf(
  settings: AsteriskSettings,
  { transport, hasEndpoint = true }: PjsipOptions = {},
): string {
  const { name, sipListen } = settings
  const outbound = (event: string): string => `type=outbound-publish
server_uri=sip:${name}@${addressText(sipListen)}
event=${event}
expiration=${expirationS}${transportLine(transport)}`
  return `; Printed by "lampfield asterisk config". Include this file in pjsip.conf, then run "core reload" in Asterisk.
${hasEndpoint ? endpointConf(settings, transport) : ''}
[${name}-devicestate]
${outbound('asterisk-devicestate')}

[${name}-mwi]
${outbound('asterisk-mwi')}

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

function endpointConf(settings: AsteriskSettings, transport: string | undefined): string {
  const { name, credentials } = settings
  const auth =
    credentials === undefined
      ? ''
      : `
[${name}-auth]
type=auth
auth_type=userpass
username=${escaped(credentials.username)}
password=${escaped(credentials.password)}
`
  const authLine = credentials === undefined ? '' : `\nauth=${name}-auth`
  // Asterisk would look up a name only once, and a container changes its address.
  const hasAddress = isIP(settings.sipListen.host) > 0
  const identify = `
; Of all sections that match an address, Asterisk takes the one whose name comes first.
[0-${name}-identify]
type=identify
endpoint=${name}
match=${matchOf(settings)}
`
  return `
[${name}]
type=endpoint
identify_by=${hasAddress ? 'ip' : 'username'}
message_context=${name}-switch${transportLine(transport)}${authLine}
${hasAddress ? identify : ''}${auth}`
}

/**
 * The same endpoint for pjsip_wizard.conf. Asterisk reads that file also when it takes its
 * endpoints from a database.
 */
export function wizardConf(settings: AsteriskSettings, transport: string | undefined): string {
  const { name, sipListen, credentials } = settings
  const auth =
    credentials === undefined
      ? ''
      : `accepts_auth=yes
inbound_auth/username=${escaped(credentials.username)}
inbound_auth/password=${escaped(credentials.password)}
`
  return `[${name}]
type=wizard
remote_hosts=${addressText(sipListen)}
aor/contact=
identify/match=${matchOf(settings)}
endpoint/identify_by=ip
endpoint/message_context=${name}-switch${transportLine(transport)}
${auth}`
}

/**
 * Other programs on this machine can have the same address as the node, but not one that was chosen
 * for the node alone.
 */
const matchOf = ({ sipListen }: AsteriskSettings): string =>
  sipListen.host.startsWith('127.') && sipListen.host !== '127.0.0.1'
    ? sipListen.host
    : addressText(sipListen)

const transportLine = (transport: string | undefined): string =>
  transport === undefined ? '' : `\ntransport=${escaped(transport)}`

const escaped = (text: string): string => text.replaceAll(';', '\\;')
