/**
 * Restores this server's own entries from the store when a node starts, and removes the entries
 * whose lifetime ended while the node was down.
 */
import { isLasting, isPersistent, type AnyChannel } from '../model/channel.ts'
import type { Settings } from '../options.ts'
import { ignoreWriteError, type NodeStore, type PersistedEntry } from '../storage/node-store.ts'
import type { DotGenerator } from './lasting/dot-generator.ts'
import type { LastingValues } from './lasting/lasting-values.ts'
import type { LocalWriter } from './local-writer.ts'

export interface RestorerDependencies {
  readonly settings: Pick<Settings, 'clock' | 'channels'>
  readonly store: Pick<NodeStore, 'claimEntries' | 'persistEntry'>
  readonly lasting: Pick<LastingValues, 'mergeUnpublishedEntry' | 'isOwnEntryNewest'>
  readonly localWriter: Pick<LocalWriter, 'republish' | 'deleteWinningValue'>
  readonly dotGenerator: Pick<DotGenerator, 'nextDot'>
}

export class Restorer {
  constructor(private readonly deps: RestorerDependencies) {}

  /**
   * Republishes the entries that this server persisted before it restarted, with their original
   * timestamps and write metadata. Skips a key that is no longer persistent, because no later write
   * or deletion has updated its record.
   */
  restore(): void {
    const { settings, store } = this.deps
    for (const { channel, publish } of settings.channels.values()) {
      for (const persisted of store.claimEntries(channel.name)) {
        if (!isPersistent(channel, persisted.key)) continue

        if (!publish) this.#restoreUnpublished(channel, persisted)
        else if (isLasting(channel, persisted.key)) this.#restoreLasting(channel, persisted)
        else this.#restoreNonLasting(channel, persisted)
      }
    }
  }

  /**
   * Restores an entry of a channel that this node no longer publishes. The record stays on disk
   * untouched, but a lasting entry is merged, because the store has no other copy of that version.
   */
  #restoreUnpublished(channel: AnyChannel, { key, entry, expiry }: PersistedEntry): void {
    // An entry without metadata does not carry its lifetime, so it would never expire once merged.
    const wouldLoseExpiry = expiry !== undefined && entry.metadata === undefined
    const hasEnded = expiry?.kind === 'with-run'
    if (!isLasting(channel, key) || wouldLoseExpiry || hasEnded) return

    this.deps.lasting.mergeUnpublishedEntry({ channel: channel.name, key }, entry)
  }

  #restoreNonLasting(channel: AnyChannel, { key, entry, expiry }: PersistedEntry): void {
    const { settings, store, localWriter } = this.deps
    let ttlMs: number | undefined
    if (expiry?.kind === 'with-run') ttlMs = 0
    if (expiry?.kind === 'expires') {
      ttlMs = Math.min(expiry.ttlMs, expiry.expiresAt - settings.clock.wallMs())
    }

    if (ttlMs !== undefined && ttlMs <= 0) {
      store.persistEntry(channel, key, undefined)?.catch(ignoreWriteError)
      return
    }
    localWriter.republish(channel, key, entry, { ttlMs })
  }

  #restoreLasting(channel: AnyChannel, { key, entry, expiry }: PersistedEntry): void {
    const { lasting, store, localWriter, dotGenerator } = this.deps
    localWriter.republish(channel, key, entry)
    if (expiry === undefined || !lasting.isOwnEntryNewest({ channel: channel.name, key })) return
    if (expiry.kind === 'with-run') return localWriter.deleteWinningValue(channel, key)
    if (entry.metadata !== undefined) return

    // Only this node's disk has the time to live, for example because the key was not yet lasting
    // when it was written. Publish the time to live as part of the entry, so that every node can
    // expire the value.
    const ttl = { ms: expiry.ttlMs, expiresAt: expiry.expiresAt }
    const upgradedEntry = {
      ...entry,
      metadata: { ...dotGenerator.nextDot(channel.name), ttl, isBound: false },
    }
    store.persistEntry(channel, key, upgradedEntry, expiry)?.catch(ignoreWriteError)
    localWriter.republish(channel, key, upgradedEntry)
  }
}
