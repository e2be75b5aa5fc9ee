/**
 * Finds keys that have changed without their lamp. It reads many users with one message, because
 * Asterisk logs each step of a dialplan.
 */
import type { Cancel } from '../../cluster/environment.ts'
import { featureKeyOf } from '../../model/user-features.ts'
import type { DialplanClient } from './dialplan-client.ts'
import { maxUsersPerRead } from './dialplan.ts'
import { dialplanFeaturesOf } from './keys.ts'

/** Each poll reads this many of the keys that are read in rotation. */
const rotatedKeysPerPoll = 20

/** The value is undefined if the dialplan has not replied, as that of release 0.5 does not. */
type ValueHandler = (key: string, value: string | undefined) => void

interface Batch {
  /** In the order of the reply. */
  readonly keys: readonly string[]
  readonly onValue: ValueHandler
  readonly cancel: Cancel
}

export class Poller {
  readonly #pendingBatches = new Set<Batch>()
  #rotationIndex = 0

  constructor(readonly dialplan: DialplanClient) {}

  /** Advances the rotation over these keys, and returns those whose turn it is. */
  advanceRotation(keys: readonly string[]): Set<string> {
    const start = this.#rotationIndex < keys.length ? this.#rotationIndex : 0
    this.#rotationIndex = start + rotatedKeysPerPoll
    return new Set(keys.slice(start, this.#rotationIndex))
  }

  /** Reads all keys of these users. Earlier reads without a reply are given up. */
  read(users: readonly string[], onValue: ValueHandler): void {
    for (const batch of this.#pendingBatches) this.#finishBatch(batch, [])

    for (let start = 0; start < users.length; start += maxUsersPerRead) {
      this.#readBatch(users.slice(start, start + maxUsersPerRead), onValue)
    }
  }

  stop(): void {
    for (const { cancel } of this.#pendingBatches) cancel()
    this.#pendingBatches.clear()
  }

  #readBatch(users: readonly string[], onValue: ValueHandler): void {
    const features = dialplanFeaturesOf(this.dialplan.settings)
    const batch: Batch = {
      keys: users.flatMap((user) => features.map((feature) => featureKeyOf(feature, user))),
      onValue,
      cancel: this.dialplan.call({
        extension: 'read',
        args: users,
        onResponse: (isAccepted) => {
          if (!isAccepted) this.#finishBatch(batch, [])
        },
        onReply: (result) => this.#finishBatch(batch, result.split('/')),
      }),
    }
    this.#pendingBatches.add(batch)
  }

  #finishBatch(batch: Batch, values: readonly string[]): void {
    batch.cancel()
    this.#pendingBatches.delete(batch)
    for (const [index, key] of batch.keys.entries()) batch.onValue(key, values[index])
  }
}
