/**
 * The alarms about network problems: this server is isolated, has discovered no other server, or
 * has a connection over which no states arrive. `ConnectivityDiagnosis` works out the causes, and
 * this file turns them into messages for the administrator.
 */
import type { Advice, Symptom } from '../../model/condition.ts'
import type { Wording } from '../../model/wording.ts'
import type { IsolationCause } from '../../membership/connectivity/diagnosis.ts'
import { formatMember } from '../../membership/member.ts'
import { formatPeerAddress, portOf } from '../../network/address.ts'
import type { Alarm } from '../../model/views.ts'
import type { InspectedNode } from '../inspected.ts'

export type AlarmSymptom = Symptom & Omit<Alarm, 'sentence'>

/**
 * Advice for a server with only a loopback address. The remedy mentions both the cable and the IP
 * address, because the two causes look the same: the operating system lists neither an unplugged
 * interface nor one without an address.
 */
const offlineAdviceIn = (wording: Wording): Advice => ({
  message: 'Other servers cannot reach this one: it has only a loopback address.',
  remedy:
    `Check the cable, ${wording.listen}, and that a network interface is up and has an IP ` +
    'address; a link-local one (fe80:…) is not enough.',
})

export function* connectivityAlarms({
  memberlist,
  diagnosis,
  settings: { wording },
}: InspectedNode): Generator<AlarmSymptom> {
  const { entity } = memberlist.self.feed

  for (const member of diagnosis.stalledMembers()) {
    const message =
      `The connection with ${formatMember(member)} opens, but its states do not arrive. Probably a ` +
      'tunnel or a router on the way drops large packets.'
    yield { kind: 'stalled', subject: member.peer, entity, message }
  }

  const isolation = diagnosis.isolation()
  if (isolation.kind === 'unheard') {
    const message = 'No other server was discovered on this network.'
    if (isolation.isOffline) {
      yield { kind: 'unheard', subject: 'offline', entity, ...offlineAdviceIn(wording) }
    } else {
      yield { kind: 'unheard', subject: 'network', entity, message }
    }
  }
  if (isolation.kind === 'alone') {
    // Report each reason why this server is isolated only once. A server that has restarted is
    // known under several peer IDs, and each of them can produce the same reason.
    const causes = new Map(isolation.causes.map((cause) => [subjectOf(cause), cause]))
    for (const [subject, cause] of causes) {
      const advice = adviceFor(cause, wording)
      const message = `This server is isolated. ${advice.message}`
      yield { kind: 'alone', subject, cause: cause.kind, entity, message, remedy: advice.remedy }
    }
  }
}

function subjectOf(cause: IsolationCause): string {
  if ('address' in cause) return `${cause.kind} ${formatPeerAddress(cause.address)}`
  return 'host' in cause ? `${cause.kind} ${cause.host}`.trimEnd() : cause.kind
}

function adviceFor(cause: IsolationCause, wording: Wording): Advice {
  switch (cause.kind) {
    case 'offline':
      return offlineAdviceIn(wording)
    case 'firewall':
      return {
        message: `${formatPeerAddress(cause.address)} was discovered but cannot be reached.`,
        remedy: `Open TCP port ${portOf(cause.address)} in the firewall of that server.`,
      }
    case 'unanswered':
      return {
        message: `No server answers at the peer address ${formatPeerAddress(cause.address)}.`,
        remedy:
          'Check that the host and port are right, the host name resolves, its node runs, the WAN link is up and the port is open. ' +
          `If that server was decommissioned, remove its address from ${wording.peers}.`,
      }
    case 'port-taken':
      return {
        message: 'Another program uses UDP port 5353 exclusively, so mDNS discovers no server.',
        remedy: `Stop that program, or list the other servers in ${wording.peers}.`,
      }
    case 'cluster-key':
      return {
        message: `${cause.host} has a different cluster key or none, or the peer address has the wrong port.`,
        remedy: wording.shareKeyOrCorrectPort,
      }
    case 'no-node':
      return {
        message: `${cause.host} accepts connections and closes them at once: no node runs behind its port forward.`,
        remedy: 'Check the port forward.',
      }
    case 'cluster-name': {
      const { host, cluster } = cause
      const name =
        cluster === undefined ? 'another cluster' : `the cluster ${JSON.stringify(cluster)}`
      return {
        message: `${host} belongs to ${name}.`,
        remedy: 'If both servers should be in one cluster, give them the same cluster name.',
      }
    }
  }
}
