/** The parts of one run of a node. Each one is given those that stand above it in this file. */
import { ClusterState } from '../../model/cluster-state.ts'
import type { EventSink } from '../event-queue.ts'
import { OwnFeed } from '../feed/own-feed.ts'
import { Diagnosis } from '../membership/connectivity/diagnosis.ts'
import { Dialler } from '../membership/connectivity/dialler.ts'
import { Departures } from '../membership/departures.ts'
import type { MembershipEvent } from '../membership/events.ts'
import { FailureDetector } from '../membership/liveness/failure-detector.ts'
import { Memberlist } from '../membership/memberlist.ts'
import { Roster } from '../membership/roster.ts'
import { Libp2pNetwork } from '../network/libp2p-network.ts'
import type { Network } from '../network/network.ts'
import type { Settings } from '../options.ts'
import { Telemetry } from '../telemetry.ts'
import { Readiness } from './readiness.ts'
import { Author } from '../replication/author.ts'
import { EntryLimit } from '../replication/entry-limit.ts'
import type { ReplicationEvent } from '../replication/events.ts'
import { Gossip } from '../replication/gossip.ts'
import { LastingValues } from '../replication/lasting/lasting-values.ts'
import { Receiver } from '../replication/receiver.ts'
import { Replica } from '../replication/replica.ts'
import { SyncClient } from '../replication/sync/client.ts'
import { DigestExchange } from '../replication/sync/compat-0.4.ts'
import { Descent } from '../replication/sync/descent.ts'
import { Drain } from '../replication/sync/drain.ts'
import { LastingExchange } from '../replication/sync/lasting-exchange.ts'
import { Receipts } from '../replication/sync/receipts.ts'
import { SyncScheduler } from '../replication/sync/scheduler.ts'
import { SyncServer } from '../replication/sync/server.ts'
import type { NodeStore } from '../storage/node-store.ts'

export type EngineEvent = MembershipEvent | ReplicationEvent

export type Parts = Readonly<ReturnType<typeof createParts>>

export function createParts(settings: Settings, store: NodeStore, events: EventSink<EngineEvent>) {
  const { clock } = settings
  const telemetry = new Telemetry(settings.log, clock)
  const network: Network =
    settings.network?.() ??
    new Libp2pNetwork({ ...settings, hasSecondPort: store.hasSecondPort }, telemetry)
  const own = new OwnFeed(settings.identity())
  const incarnation = Math.max(clock.wallMs(), store.incarnation + 1)

  const memberlist = new Memberlist(own, clock, settings.heartbeatMs)
  const detector = new FailureDetector(memberlist, network, clock, events)
  const departures = new Departures(memberlist, detector, clock)
  const roster = new Roster(memberlist, store)
  const dialler = new Dialler(memberlist, network, clock, events, telemetry)
  const diagnosis = new Diagnosis({
    memberlist,
    dialler,
    network,
    clock,
    isSearching: settings.mdns !== false,
    farTimeoutMs: Math.max(0, ...Object.values(store.far)),
  })

  const states = new Map(
    Array.from(settings.channels, ([name, { channel }]) => [
      name,
      new ClusterState(channel, events),
    ]),
  )
  const lasting = new LastingValues({ states, memberlist, store, clock, events })
  const replica = new Replica(states, memberlist, departures, lasting, events)
  const entryLimit = new EntryLimit({ memberlist, states, lasting }, settings.entriesMax)
  const receiver = new Receiver({
    memberlist,
    detector,
    replica,
    entryLimit,
    network,
    events,
    telemetry,
  })
  const gossip = new Gossip({ memberlist, detector, receiver, network, clock, events })
  const receipts = new Receipts(own)
  const author = new Author({
    settings,
    own,
    incarnation,
    replica,
    lasting,
    entryLimit,
    gossip,
    receipts,
    store,
  })

  const exchange = new LastingExchange(lasting, clock)
  const digests = new DigestExchange({ memberlist, states, lasting, clock, events })
  const bothSides = { memberlist, receiver, gossip, exchange, digests, receipts, clock, events }
  const server = new SyncServer({ ...bothSides, states })
  const descent = new Descent(memberlist, lasting, clock)
  const client = new SyncClient({ ...bothSides, descent, detector, dialler, network, telemetry })
  const scheduler = new SyncScheduler({ memberlist, detector, client, descent, clock })
  const drain = new Drain({ memberlist, detector, gossip, client, network, clock })

  const { seeds } = dialler
  const readiness = new Readiness({
    memberlist,
    detector,
    replica,
    seeds,
    diagnosis,
    client,
    scheduler,
    store,
    clock,
    telemetry,
  })

  const surroundings = { settings, clock, store, network, telemetry, incarnation }
  const membership = { memberlist, detector, departures, roster, dialler, seeds, diagnosis }
  const replication = { lasting, replica, entryLimit, receiver, gossip, author }
  const sync = { server, client, scheduler, drain, receipts }
  return { ...surroundings, ...membership, ...replication, ...sync, readiness }
}
