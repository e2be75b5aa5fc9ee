/**
 * Finds keys that have changed without their lamp. It reads many users with one message, because
 * Asterisk logs each step of a dialplan.
 */
import type { Cancel } from '../../cluster/environment.ts'
import { featureKey } from '../../model/user-features.ts'
import type { DialplanClient } from './dialplan-client.ts'
import { polledUsersMax } from './dialplan.ts'
import { dialplanFeatures } from './keys.ts'

/** Each poll reads this many of the keys that are read in rotation. */
const rotationKeys = 20

/** The value is undefined if the dialplan has not replied, as that of release 0.5 does not. */
type OnValue = (key: string, value: string | undefined) => void

interface Batch {
  /** In the order of the reply. */
  readonly keys: readonly string[]
  readonly onValue: OnValue
  readonly cancel: Cancel
}

export class Poller {
  readonly #pending = new Set<Batch>()
  #rotationIndex = 0

  constructor(readonly dialplan: DialplanClient) {}

  /** Advances the rotation over these keys, and returns those whose turn it is. */
  rotate(keys: readonly string[]): Set<string> {
    const start = this.#rotationIndex < keys.length ? this.#rotationIndex : 0
    this.#rotationIndex = start + rotationKeys
    return new Set(keys.slice(start, this.#rotationIndex))
  }

  /** Reads all keys of these users. Earlier reads without a reply are given up. */
  read(users: readonly string[], onValue: OnValue): void {
    for (const batch of this.#pending) this.#finish(batch, [])

    for (let start = 0; start < users.length; start += polledUsersMax) {
      this.#readBatch(users.slice(start, start + polledUsersMax), onValue)
    }
  }

  stop(): void {
    for (const { cancel } of this.#pending) cancel()
    this.#pending.clear()
  }

  #readBatch(users: readonly string[], onValue: OnValue): void {
    const features = dialplanFeatures(this.dialplan.settings)
    const batch: Batch = {
      keys: users.flatMap((user) => features.map((feature) => featureKey(feature, user))),
      onValue,
      cancel: this.dialplan.call({
        extension: 'read',
        args: users,
        onResponse: (isAccepted) => {
          if (!isAccepted) this.#finish(batch, [])
        },
        onReply: (result) => this.#finish(batch, result.split('/')),
      }),
    }
    this.#pending.add(batch)
  }

  #finish(batch: Batch, values: readonly string[]): void {
    batch.cancel()
    this.#pending.delete(batch)
    for (const [index, key] of batch.keys.entries()) batch.onValue(key, values[index])
  }
}
