/** Configuration and helpers for test servers that run plain Asterisk, without FreePBX. */
import { asteriskSuite } from './debian-roots.ts'
import type { PbxTemplate } from './server.ts'

/**
 * Trunks to a voicemail server on the same machine. There are many, because when several `identify`
 * sections match an address, their names determine which one Asterisk picks.
 */
const trunkNames = [
  '0trunk',
  'amail',
  'atrunk',
  'btrunk',
  'ptrunk',
  'trunk',
  'ztrunk',
  'mytrunk',
  'proxy',
  'kamailio',
]

/**
 * Debian's default Asterisk configuration, plus some phones, queues and trunks. Set
 * `ASTERISK_SUITE` to another Debian release to test another version of Asterisk.
 */
export const plainAsterisk: PbxTemplate = {
  suite: asteriskSuite,
  files: {
    'pjsip.conf': `[udp]
type = transport
protocol = udp
bind = 0.0.0.0
${trunkNames
  .map(
    (name) => `[${name}]
type = endpoint
incoming_mwi_mailbox = 100@default
[${name}]
type = identify
endpoint = ${name}
match = 127.0.0.1
`,
  )
  .join('')}`,
    'extensions.conf': `[default]
exten => _!,hint,Custom:\${EXTEN}
[phones]
exten => _!,1,Wait(30)
[callers]
exten => _!,1,Answer()
 same => n,Wait(30)
`,
    // Each test call gets its own queue, because a queue rings a member again only after the
    // member's state has changed.
    'queues.conf': ['first', 'second', 'third']
      .map(
        (queue) => `[${queue}]
strategy = ringall
ringinuse = no
member => Local/ann-${queue}@phones/n,0,Ann,Custom:ann
member => Local/bob-${queue}@phones/n,0,Bob,Custom:bob
`,
      )
      .join(''),
  },
}

/**
 * Returns a shell command that reports message counts to Asterisk with SIP NOTIFY, for the
 * mailboxes of all the given endpoints at once. By default it acts as the voicemail server of
 * 100@default.
 */
export const notifyMailboxCommand = (
  newMessages: number,
  oldMessages: number,
  endpoints = ['mail'],
): string => `node --no-warnings -e "
  const body = 'Messages-Waiting: yes\\r\\nVoice-Message: ${newMessages}/${oldMessages} (0/0)\\r\\n'
  const endpoints = '${endpoints.join()}'.split(',')
  let answers = 0
  const socket = require('dgram').createSocket('udp4').on('message', () => ++answers === endpoints.length && socket.close())
  for (const endpoint of endpoints) {
    const id = endpoint + Date.now()
    const text = [
      'NOTIFY sip:100@127.0.0.1 SIP/2.0', 'Via: SIP/2.0/UDP 127.0.0.1;rport;branch=z9hG4bK' + id,
      'From: <sip:' + endpoint + '@127.0.0.1>;tag=' + id, 'To: <sip:100@127.0.0.1>', 'Call-ID: ' + id, 'CSeq: 1 NOTIFY',
      'Contact: <sip:mail@127.0.0.1>', 'Event: message-summary', 'Subscription-State: active',
      'Content-Type: application/simple-message-summary', 'Content-Length: ' + body.length, '', body,
    ].join('\\r\\n')
    socket.send(text, 5060, '127.0.0.1')
  }"`

/** Returns the pjsip.conf sections that make Asterisk share states directly with another server. */
export const sipPublicationConfig = (peerAddress: string): string => `[other]
type = endpoint
identify_by = ip
[other-address]
type = identify
endpoint = other
match = ${peerAddress}
[other-states]
type = outbound-publish
server_uri = sip:other@${peerAddress}:5060
event = asterisk-devicestate
[other-mailboxes]
type = outbound-publish
server_uri = sip:other@${peerAddress}:5060
event = asterisk-mwi
[other]
type = inbound-publication
endpoint = other
event_asterisk-devicestate = other
event_asterisk-mwi = other
[other]
type = asterisk-publication
devicestate_publish = other-states
mailboxstate_publish = other-mailboxes
device_state = yes
mailbox_state = yes
`
