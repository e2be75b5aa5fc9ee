/**
 * Reads the keys of user features, such as call forwarding, from AstDB. The node has to poll these
 * keys, because Asterisk reports only changes to a feature's lamp, not to its key. One request
 * reads the keys of many users, because Asterisk logs every dialplan step that a request runs.
 */
import type { Cancel } from '../../../engine/basics/abort.ts'
import { featureKeyOf } from '../../states/user-features.ts'
import type { DialplanClient } from './dialplan-client.ts'
import { maxUsersPerRead } from './dialplan.ts'
import { dialplanFeaturesOf } from './keys.ts'

/**
 * How many AstDB keys get their turn in each poll. Successive polls cycle through all known keys.
 */
const rotatedKeysPerPoll = 20

/**
 * Receives the value that a poll read for an AstDB key. The value is undefined if the dialplan did
 * not reply. For example, an outdated dialplan has no `read` extension.
 */
type ValueHandler = (key: string, value: string | undefined) => void

interface Batch {
  /** The AstDB keys being read, in the order in which the reply lists their values. */
  readonly keys: readonly string[]
  readonly onValue: ValueHandler
  readonly cancel: Cancel
}

export class Poller {
  readonly #pendingBatches = new Set<Batch>()
  #rotationIndex = 0

  constructor(readonly dialplan: DialplanClient) {}

  /** Returns the next few keys in round-robin order, and advances the rotation past them. */
  takeNextKeys(keys: readonly string[]): Set<string> {
    const start = this.#rotationIndex < keys.length ? this.#rotationIndex : 0
    this.#rotationIndex = start + rotatedKeysPerPoll
    return new Set(keys.slice(start, this.#rotationIndex))
  }

  /**
   * Reads the AstDB keys of all replicated features for the given users. Any earlier read that is
   * still waiting for a reply is abandoned, and its handler receives undefined for each key.
   */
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
