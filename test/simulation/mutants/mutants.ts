/**
 * The deliberate bugs that `run.ts` plants, grouped by the kind of simulation that must catch them.
 */

export interface Mutant {
  /** A description of the bug that the mutation introduces. */
  readonly name: string
  /** The number of the invariant in `test/README.md` that the bug violates. */
  readonly invariant: number
  /**
   * The code to replace, ignoring whitespace. It must occur exactly once in src/cluster and
   * src/model, or in src/asterisk for a bridge mutant.
   */
  readonly find: string
  readonly replace: string
  /** The number of servers to simulate, if it differs from the simulator's default. */
  readonly servers?: number
  /**
   * The seed at which the search starts, because it has caught this mutant before. Defaults to 1.
   */
  readonly seed?: number
  /**
   * For a bug that few histories reach: substrings of the path and title of the test that catches
   * it.
   */
  readonly test?: { readonly file: string; readonly title: string }
}

export type SimulationKind =
  | 'network'
  | 'bridge'
  | 'sites'
  | 'topologies'
  | 'lasting'
  | 'joins'
  | 'scenes'
  | 'tests'

export const mutantsByKind: Record<SimulationKind, readonly Mutant[]> = {
  network: [
    {
      name: 'of two nodes of one server the older one counts',
      invariant: 3,
      find: ': incarnationDifference > 0',
      replace: ': incarnationDifference < 0',
      seed: 2,
    },
    {
      name: 'a restarted node trusts a clock that was set back',
      invariant: 3,
      find: 'Math.max(clock.wallMs(), store.incarnation + 1)',
      replace: 'clock.wallMs()',
      servers: 3,
      seed: 47,
    },
    {
      name: 'a feed counts before it is complete',
      invariant: 4,
      find: 'isLive(member) && isUsable(member)',
      replace: 'isLive(member)',
      seed: 2,
    },
    {
      name: 'a newer heartbeat does not refute a suspicion',
      invariant: 9,
      find: 'health.lastSeenAt >= health.probe.openedAt',
      replace: 'health.probe.accusers.size === 0',
    },
    {
      name: 'a silent member is never suspected',
      invariant: 5,
      find: 'Math.min(silenceDeadline, probe?.suspectAt ?? silenceDeadline)',
      replace: 'Infinity',
    },
    {
      name: 'the states of a server that restarts are not held',
      invariant: 10,
      find: 'isRestart ? health.lastEvidenceAt',
      replace: 'false ? health.lastEvidenceAt',
      seed: 12,
    },
    {
      name: 'compaction forgets entries',
      invariant: 8,
      find: 'copies.push(copy)',
      replace: "if (key !== 'Custom:3') copies.push(copy)",
    },
    {
      name: 'a feed is never compacted',
      invariant: 7,
      find: 'this.#writeCount >',
      replace: 'false && this.#writeCount >',
      seed: 8,
    },
    {
      name: 'only the last value of a message is published',
      invariant: 8,
      find: 'previous.transaction === this.#currentTransaction',
      replace: 'false',
    },
    {
      name: 'missing updates are not fetched',
      invariant: 8,
      find: "if (via === 'gossip') events.emit({ type: 'sync-wanted', peer: from, trigger: 'gap' })",
      replace:
        "if (via === 'sync') events.emit({ type: 'sync-wanted', peer: from, trigger: 'gap' }); else if (true) return;",
      servers: 3,
      seed: 29,
    },
    {
      name: 'updates are applied without a look at their hash',
      invariant: 6,
      find: 'return length === head.length &&',
      replace: 'return true ||',
      seed: 5,
    },
    {
      name: 'signatures are not checked',
      invariant: 6,
      find: 'if (message.peer === neighbour) return true',
      replace: 'return true',
      servers: 3,
      seed: 9,
    },
    {
      name: 'a new value can be older than the one that it replaces',
      invariant: 3,
      find: 'replica.newestTime(channel.name, key) + 1',
      replace: '0',
    },
    {
      name: 'feeds that change places are computed one after the other',
      invariant: 10,
      find: 'this.#switchingFeeds.length === 0 ? feed.asSingletonList',
      replace: 'true ? feed.asSingletonList',
      servers: 3,
      seed: 8,
    },
    {
      name: 'an acknowledged value is not on disk',
      invariant: 8,
      find: "this.#persistRecord('entry',",
      replace:
        "this.#persistedKeysOf(channel.name).entry.size % 4 !== 3 && this.#persistRecord('entry',",
    },
    {
      name: 'names that do not exist any more count as entries',
      invariant: 7,
      find: 'if (wasLive && !isLive) this.#liveCount -= 1',
      replace: '',
      servers: 3,
      seed: 20,
    },
    {
      name: 'the newest value of another server is not on disk',
      invariant: 2,
      find: 'isOnlyOwn ? [] :',
      replace: 'true ? [] :',
      seed: 2,
    },
    {
      name: 'a machine that was set back to a snapshot does not notice it',
      invariant: 3,
      find: 'this.#recoverFromRollback(header)',
      replace: '',
      servers: 3,
      seed: 19,
    },
    {
      name: 'what a machine published before it was set back counts again',
      invariant: 4,
      find: '&& Buffer.compare(head.hash, announced.hash) === 0',
      replace: '',
      servers: 3,
      seed: 4,
    },
    {
      name: 'a server can add names beyond the limit of entries',
      invariant: 10,
      find: '!this.fullMembers().includes(self)',
      replace: 'true',
      servers: 3,
      seed: 18,
    },
    {
      name: 'a wrong clock is not named',
      invariant: 3,
      find: 'Math.abs(clockOffsetMs) <= maxClockOffsetMs',
      replace: 'true',
      seed: 2,
    },
    {
      name: 'the own feed keeps the iterator of a compacted segment',
      invariant: 22,
      find: 'this.#uncopiedKeys = undefined',
      replace: '',
    },
    {
      name: 'a copy keeps the old segment after a compaction',
      invariant: 22,
      find: 'if (!isCompacting(head)) this.oldSegment = undefined',
      replace: '',
    },
    {
      name: 'a key that is gone keeps its cell',
      invariant: 22,
      find: 'this.#keyStates.delete(key)',
      replace: 'this.#keyStates.set(key, keyState)',
    },
    {
      name: 'the summary of the members outlives a change of a description',
      invariant: 22,
      find: 'member.description = description this.#cachedSummary = undefined',
      replace: 'member.description = description',
    },
    {
      name: 'only the first acknowledgement raises the number of confirmed writes',
      invariant: 22,
      find: 'Math.max(this.#maxAcknowledged, count)',
      replace: 'this.#maxAcknowledged || count',
    },
    {
      name: 'the index of dots keeps a writer that has no value left',
      invariant: 22,
      find: 'if (keys?.size === 0) this.#keysByDot.delete(writer)',
      replace: '',
    },
    {
      name: 'adjacent ranges of retired dots are not joined',
      invariant: 22,
      find: '<= last + 1) end += 1',
      replace: '<= last) end += 1',
    },
  ],
  bridge: [
    {
      name: 'the state that a starting Asterisk finds in its database is news',
      invariant: 11,
      find: 'observed === undefined && value === first',
      replace: 'false',
    },
    {
      name: 'the calls that a node has missed ring again',
      invariant: 11,
      find: 'if (this.isInStep) this.#dispatchReport(key, { value, isLive: true }) else',
      replace:
        "if (this.isInStep || key.startsWith('PJSIP/')) this.#dispatchReport(key, { value, isLive: true }); if (!this.isInStep)",
      seed: 8,
    },
    {
      name: 'the poll of an empty spool is news',
      invariant: 11,
      find: "isFromSharedStorage: mailboxStorage !== 'separate'",
      replace: 'isFromSharedStorage: true',
      seed: 3,
    },
    {
      name: 'the echo of a switch is news',
      invariant: 11,
      find: 'unacknowledged.includes(value)',
      replace: 'false',
    },
  ],
  sites: [
    {
      name: 'a far server gets no more time than a near one',
      invariant: 10,
      find: "if (distance.kind === 'near') return nearTimeouts",
      replace: 'if (true) return nearTimeouts',
    },
    {
      name: 'a slow line gets no more time than a fast one',
      invariant: 10,
      find: 'toleratedOutageMs + 3000 + (handshakeRoundTrips + 4) * roundTripMs',
      replace: '0',
      seed: 6,
    },
    {
      name: 'a silent far server is never dropped',
      invariant: 5,
      find: 'minDeadAfterMs: deadAfterMs',
      replace: 'minDeadAfterMs: Infinity',
    },
  ],
  topologies: [
    {
      name: 'a sync carries no liveness',
      invariant: 1,
      find: 'if (!isTrusted || !feed.isComplete)',
      replace: 'if (true)',
      seed: 4,
    },
    {
      name: 'a standby is not passed on',
      invariant: 14,
      find: 'isLive(member) && member.feed.canBeRelayed',
      replace: 'member.feed.isActive && member.feed.canBeRelayed',
      seed: 3,
    },
    {
      name: 'the only link between two groups stays outside the mesh',
      invariant: 8,
      find: 'network.graft?.(evidence.from)',
      replace: 'void 0',
      seed: 4,
    },
    {
      name: 'each stall of a node starts its timeouts again',
      invariant: 5,
      find: 'this.#totalStalledMs += stallMs',
      replace: 'this.#totalStalledMs += stallMs + (stallMs > 200 ? 1700 : 0)',
    },
    {
      name: 'the restart of any neighbour holds the states of a dead server',
      invariant: 5,
      find: "if (member.path.kind !== 'relayed' || !isLive(member.path.relay)) return undefined",
      replace:
        "const any = context.others().find((each) => isLive(each) && each.restartDeadline !== undefined); if (any && !member.isConnected) return { reason: 'relay-restarts', until: deadlinesOf(any, context).deadAt }; if (member.path.kind !== 'relayed' || !isLive(member.path.relay)) return undefined",
      seed: 3,
    },
    {
      name: 'a change that needs no forwarding is not signed, so its copy cannot be passed on',
      invariant: 14,
      find: 'view: memberlist.viewDigest, ...message',
      replace:
        'view: memberlist.viewDigest, ...message, ...(message.updates.length > 0 && !memberlist.needsForwarding(message.connections) && { signature: new Uint8Array() })',
      seed: 2,
    },
    {
      name: 'both servers of a pair have a vote',
      invariant: 14,
      find: 'if (partner === undefined) return 1',
      replace: 'return 1',
      seed: 11,
    },
  ],
  lasting: [
    {
      name: 'a forgotten deletion lets its value return',
      invariant: 12,
      find: "loser.kind === 'deletion' || isSameWrite(loser, winner)",
      replace: 'true',
      seed: 2,
    },
    {
      name: 'a new write can be older than a forgotten deletion',
      invariant: 13,
      find: '?? 0, horizon)',
      replace: '?? 0)',
      seed: 89,
    },
    {
      name: 'the expiry is no part of the entry',
      invariant: 12,
      find: 'this.#createWriteMetadata(channel, options)',
      replace: 'this.#createWriteMetadata(channel, { signal })',
    },
    {
      name: 'a value expires by the wall clock of its reader',
      invariant: 13,
      find: 'expiresAt - this.#bases.earliest',
      replace: 'expiresAt - this.#bases.local',
      seed: 103,
    },
    {
      name: 'a node relays only its own channels',
      invariant: 1,
      find: 'this.#registers.size < maxChannels',
      replace: 'this.deps.states.has(channel)',
      seed: 36,
    },
    {
      name: 'the time of a value begins when its message arrives',
      invariant: 16,
      find: 'const expiresAt = expiresAtOf(ttl, entry.time, estimateMs)',
      replace: 'const expiresAt = clock.wallMs() + ttl.ms',
      seed: 15,
    },
    {
      name: 'a restart moves the expiry time',
      invariant: 16,
      find: 'expiresAtOf(ttl, entry.time, estimatePersistedExpiry(ttl, persisted))',
      replace: 'this.deps.clock.wallMs() + ttl.ms',
      seed: 30,
    },
    {
      name: 'a clock that is corrected leaves the values as they were',
      invariant: 16,
      find: 'this.#bases = bases',
      replace: '',
      seed: 42,
    },
  ],
  joins: [
    {
      name: 'a value that has lost is shown during a join',
      invariant: 12,
      find: 'lastingExchange.partsFor(buckets), ...winners',
      replace: 'lastingExchange.partsFor(buckets)',
    },
    {
      name: 'a tombstone that is forgotten during a join lets its victim through',
      invariant: 12,
      find: 'registers.isDotSuperseded(metadata)',
      replace: 'false',
      seed: 86,
    },
    {
      name: 'a sync with another new server makes a node ready',
      invariant: 19,
      find: "header.stage ?? 'joined'",
      replace: "'joined'",
    },
    {
      name: 'a new server does not tell its neighbours that it is fetching',
      invariant: 19,
      find: "seeds === 'dialling' || sources.some(isSending) ? 'fetching'",
      replace: "false ? 'fetching'",
      seed: 2,
    },
    {
      name: 'a new server does not get the values that outlived their servers',
      invariant: 1,
      find: 'if (buckets.length > 0) await',
      replace: 'if (false) await',
      seed: 2,
    },
  ],
  scenes: [
    {
      name: 'a node that stood still blames the others',
      invariant: 9,
      find: 'Math.max(0, this.#machineMs - this.#totalStalledMs - this.#dueAt - timerSlackMs)',
      replace: '0',
    },
    {
      name: 'twins with one incarnation are not ordered by their peer IDs',
      invariant: 1,
      find: 'incarnationDifference === 0 ? a.peer > b.peer',
      replace: 'incarnationDifference === 0 ? false',
    },
    {
      name: 'a node that was suspended at the end of a suspicion gives its verdict at once',
      invariant: 9,
      find: 'probe?.recoveredAt ?? 0',
      replace: '0',
    },
    {
      name: 'a node that heard more of a silent server ignores the suspicion',
      invariant: 5,
      find: 'health.publishedHeartbeat > suspicion.heartbeat',
      replace: 'health.heartbeat > suspicion.heartbeat',
      seed: 4,
    },
    {
      name: 'the answer of a relay ends the states beyond an outage',
      invariant: 10,
      find: 'outageGraceMs: heartbeatMs + 1000',
      replace: 'outageGraceMs: 0',
    },
    {
      name: 'a replaced run with a slow link lengthens the timeouts',
      invariant: 5,
      find: "feed.isActive || status === 'alive'",
      replace: 'true',
    },
    {
      name: 'a slow link that stays closed lengthens the timeouts',
      invariant: 5,
      find: '!link.isNear && isDirect ?',
      replace: '!link.isNear ?',
    },
  ],
  tests: [
    {
      name: 'an own value of release 0.4 that has lost is not retired',
      invariant: 12,
      find: 'this.#supersedeLosingOwnEntry(key, ownEntry)',
      replace: '',
      test: { file: 'agreement.slow', title: 'when only 0 later' },
    },
    {
      name: 'the checksum of a record is not verified',
      invariant: 17,
      find: '&& checksum === computeChecksum(name, json)',
      replace: '',
      test: { file: 'damage.slow', title: 'a changed bit does not reach' },
    },
    {
      name: 'all values go to a node of release 0.4 in each sync',
      invariant: 7,
      find: 'record.stateAtLastSend === state ||',
      replace: '',
      test: { file: 'agreement.slow', title: 'comes to rest' },
    },
    {
      name: 'a check compares only the feeds',
      invariant: 15,
      find: 'stateComparison.addSample(stateQuery, result.header.shown ?? [])',
      replace: '[]',
      test: { file: 'agreement.slow', title: 'names a key and both values' },
    },
    {
      name: 'a node that has just started does not forward',
      invariant: 8,
      find: 'return message.signature.length > 0 &&',
      replace: 'return this.deps.clock.now() > memberlist.self.health.firstSeenAt + 60_000 &&',
      test: { file: 'convergence.long', title: 'does not delay changes among 8' },
    },
    {
      name: 'a link that was quick once is never dialled with patience',
      invariant: 1,
      find: 'isLong ? limits.maxRoundTripMs',
      replace: 'isLong && link === undefined ? limits.maxRoundTripMs',
      test: { file: 'convergence.long', title: 'reconnects after its round trip grows' },
    },
    {
      name: 'a check agrees whatever it has found',
      invariant: 15,
      find: 'agreed: isHealthy &&',
      replace: 'agreed: true ||',
      test: { file: 'convergence.long', title: 'does not agree while' },
    },
    {
      name: 'retired versions are not on disk',
      invariant: 12,
      find: 'store.persistRangeMerge(channel, merge)',
      replace: 'void 0',
      test: { file: 'value-removal', title: 'its tombstone is forgotten' },
    },
    {
      name: 'the end of a value deletes a later write',
      invariant: 13,
      find: 'key, winner.time + 1)',
      replace: 'key, this.#nextTime(channel, key))',
      test: { file: 'value-removal', title: 'aborted behind a partition' },
    },
    {
      name: 'a signal is lost in a restart',
      invariant: 12,
      find: 'if (winner.isBound &&',
      replace: 'if (false &&',
      test: { file: 'deletions.slow', title: 'even without persistence' },
    },
    {
      name: 'a server is ignored when another one has filled the limit of entries',
      invariant: 10,
      find: 'const overdraftFactor = 2',
      replace: 'const overdraftFactor = 1',
      test: { file: 'limits-and-restarts', title: 'fills its share' },
    },
  ],
}

/**
 * Adds the seeds that catch the mutants of one kind to `seeds`, so that the regular test run would
 * catch similar bugs too.
 */
export function withMutantSeeds(
  seeds: readonly number[],
  kind: SimulationKind,
  size = 8,
): number[] {
  const mutants = mutantsByKind[kind].filter(
    ({ servers = 8 }) => kind !== 'network' || servers === size,
  )
  return [...new Set([...seeds, ...mutants.map(({ seed = 1 }) => seed)])]
}
