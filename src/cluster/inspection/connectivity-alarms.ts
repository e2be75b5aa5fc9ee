/** The alarms for what the diagnosis has found, each with its remedy. */
import type { Cause } from '../membership/connectivity/diagnosis.ts'
import { placeOf } from '../membership/member.ts'
import { peerText, portOf } from '../network/address.ts'
import type { Alarm } from '../views.ts'
import type { Inspected } from './inspected.ts'

const unheard =
  'No other server was discovered on this network. If there is one elsewhere, configure its address: ' +
  'peer = pbx2.example.com'

/** The system lists an interface without a link no more than one without an address. */
const offline =
  'Other servers cannot reach this one: it has only a loopback address. Check the cable, the ' +
  'setting listen, and that a network interface is up and has an IP address; a link-local one ' +
  '(fe80:…) is not enough.'

export function* connectivityAlarms({ memberlist, diagnosis }: Inspected): Generator<Alarm> {
  const { entity } = memberlist.self.feed

  for (const member of diagnosis.stalled()) {
    const sentence =
      `The connection with ${placeOf(member)} opens, but its states do not arrive. Probably a ` +
      'tunnel or a router on the way drops large packets: lower the MTU on both servers to that ' +
      'of the tunnel, or let the router clamp the MSS of TCP.'
    yield { kind: 'stalled', subject: member.peer, entity, sentence }
  }

  const isolation = diagnosis.isolation()
  if (isolation.kind === 'unheard') {
    const { isOffline } = isolation
    const subject = isOffline ? 'offline' : 'network'
    yield { kind: 'unheard', subject, entity, sentence: isOffline ? offline : unheard }
  }
  if (isolation.kind === 'alone') {
    // Several runs of a server can have the same cause.
    const causes = new Map(isolation.causes.map((cause) => [subjectOf(cause), cause]))
    for (const [subject, cause] of causes) {
      const sentence = `This server is isolated. ${describeCause(cause)}`
      yield { kind: 'alone', subject, cause: cause.kind, entity, sentence }
    }
  }
}

function subjectOf(cause: Cause): string {
  if ('address' in cause) return `${cause.kind} ${peerText(cause.address)}`
  return 'host' in cause ? `${cause.kind} ${cause.host}`.trimEnd() : cause.kind
}

function describeCause(cause: Cause): string {
  switch (cause.kind) {
    case 'offline':
      return offline
    case 'firewall':
      return (
        `${peerText(cause.address)} was discovered but cannot be reached: its firewall must let TCP ` +
        `port ${portOf(cause.address)} through.`
      )
    case 'unanswered':
      return (
        `No server answers at the peer address ${peerText(cause.address)}: check that the ` +
        'address is right, its node runs, the WAN link is up and the port is open.'
      )
    case 'port-taken':
      return (
        'Another program uses UDP port 5353 exclusively, so mDNS discovers no server. Stop that ' +
        'program, or list the other servers in the setting peer.'
      )
    case 'cluster-key':
      return (
        `${cause.host} has another cluster key, or only one of the two servers has a key: give ` +
        'both the same key_file. "lampfield invite" on one and "lampfield join" on the other do so.'
      )
    case 'no-node':
      return (
        `${cause.host} accepts connections and closes them at once: no node runs behind its port ` +
        'forward, or the node there has no cluster key and admits only hosts that it knows. ' +
        'Then run "lampfield invite" there.'
      )
    case 'cluster-name': {
      const { host, cluster } = cause
      const name =
        cluster === undefined ? 'another cluster' : `the cluster ${JSON.stringify(cluster)}`
      return `${host} belongs to ${name}: if both belong together, give them the same cluster name.`
    }
  }
}
