/** Plays an Asterisk on loopback, whose requests and responses have odd headers and bodies. */
import { createSocket, type Socket } from 'node:dgram'
import { once } from 'node:events'
import { ignoreError, type Choices, type PortFuzzer } from './choices.ts'

/** The test's firewall rewrites this source port to 0, which no ordinary socket can send from. */
export const portRewrittenToZero = 5061

export async function fuzzSip(choices: Choices): Promise<PortFuzzer> {
  const fuzzer = { send, reactionCount: 0 }
  const socket = await bind(5060)
  const portlessSocket = await bind(portRewrittenToZero)
  const responseChoices = choices.fork()
  let sequence = 0

  socket.on('message', (data) => {
    const text = data.toString()
    if (text.startsWith('SIP/2.0 200')) fuzzer.reactionCount += 1
    else if (/^(PUBLISH|MESSAGE|CANCEL) /.test(text)) {
      // The delay limits the rate, because the daemon sends its next request at once.
      setTimeout(() => socket.send(createResponse(responseChoices, text), 5070, '127.0.0.1'), 50)
    }
  })

  function send(): void {
    sequence += 1
    const source = choices.chance(0.03) ? portlessSocket : socket
    source.send(createRequest(choices, sequence), 5070, '127.0.0.1')
  }

  return fuzzer
}

async function bind(port: number): Promise<Socket> {
  const socket = createSocket('udp4').on('error', ignoreError)
  await once(socket.bind(port, '127.0.0.1'), 'listening')
  return socket
}

function createRequest(choices: Choices, sequence: number): string {
  const method = choices.mostly('PUBLISH', ['MESSAGE', 'OPTIONS', 'INVITE', 'ACK', 'CANCEL'])
  const isMailbox = choices.chance(0.4)
  const body = choices.string(JSON.stringify(createState(choices, isMailbox)))
  const headers = [
    `Via: ${choices.string(`SIP/2.0/UDP 127.0.0.1:5060;rport;branch=z9hG4bK${sequence}`)}`,
    `From: ${choices.string('<sip:asterisk@127.0.0.1>;tag=1')}`,
    `To: ${choices.string('<sip:lampfield@127.0.0.1>')}`,
    `Call-ID: ${choices.string('devices', 'mailboxes')}`,
    `CSeq: ${choices.number(sequence)} ${method}`,
    `Event: ${choices.string(isMailbox ? 'asterisk-mwi' : 'asterisk-devicestate')}`,
    `Expires: ${choices.number(3600)}`,
    ...(choices.chance(0.9) ? [`SIP-If-Match: ${choices.string('lampfield')}`] : []),
    `Content-Length: ${choices.number(Buffer.byteLength(body))}`,
  ]
  return [`${method} sip:lampfield@127.0.0.1:5070 SIP/2.0`, ...headers, '', body].join('\r\n')
}

function createState(choices: Choices, isMailbox: boolean): object {
  const otherIds = [
    '02:00:00:00:00:02',
    '03:00:00:00:00:00',
    '00:00:00:00:00:00',
    'FF:FF:FF:FF:FF:FF',
    '2:0:0:0:0:1',
    '',
  ]
  const eid = choices.chance(0.97) ? '02:00:00:00:00:01' : choices.pick(otherIds)
  const type = choices.mostly(isMailbox ? 'mailboxstate' : 'devicestate', [
    'refresh',
    'mailboxstate',
    'devicestate',
    '',
  ])
  return {
    type,
    eid,
    device: choices.json(
      'PJSIP/100',
      'Custom:night',
      'Custom:DND100',
      'custom:',
      'DAHDI/1',
      `Custom:${choices.string('a')}`,
    ),
    state: choices.json('INUSE', 'NOT_INUSE', 'RINGING', 'UNKNOWN', 'INVALID', 'inuse'),
    cachable: choices.json(1, 1, 0),
    uniqueid: choices.json('100@default', '100', '@', `${choices.string('101')}@default`),
    old: choices.json(0, 3),
    new: choices.json(0, 1, 2 ** 31),
  }
}

function createResponse(choices: Choices, request: string): string {
  const copiedHeaders = request
    .split('\r\n')
    .filter((line) => /^(via|from|to|call-id|cseq):/.test(line))
  const status = choices.mostly(200, [100, 202, 302, 401, 403, 404, 412, 423, 481, 489, 503, 699])
  const challenge = `Digest realm="${choices.string('asterisk')}", nonce="${choices.string('1')}", algorithm=${choices.string('MD5')}`
  const headers = [
    ...copiedHeaders,
    `SIP-ETag: ${choices.string('1')}`,
    `Expires: ${choices.number(3600)}`,
    `WWW-Authenticate: ${challenge}`,
  ]
  return [`SIP/2.0 ${status} ${choices.string('OK')}`, ...headers, '', ''].join('\r\n')
}
