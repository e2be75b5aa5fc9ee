/**
 * Recognises a limit that the manual states: if a server restarts and then stops while another
 * machine is suspended, that machine can pass on the server's old states for 5 seconds after it
 * resumes.
 *
 * The limit can make a current value disappear:
 *
 * 1. Machine M is suspended while it shows the states of server S.
 * 2. S restarts, sets a new key, and stops.
 * 3. S starts again as a standby, and M resumes.
 * 4. The nodes hear of the first incarnation of S from M, and prefer it to the standby. That
 *    incarnation never had the new key.
 *
 * The rule reads only the oracle's record. It never asks a node which incarnation is active.
 */
import type { Publication, TrackedServer } from './tracked-server.ts'

/** For how long after it resumes a machine can pass on old states. */
const passOnMs = 5000

interface Suspension {
  readonly machine: TrackedServer
  /** Infinity while the machine is suspended. */
  resumedAt: number
  /** The publications that the machine showed when it was suspended, with their key IDs. */
  readonly shown: readonly { readonly id: string; readonly publication: Publication }[]
  /** The servers that stopped during the suspension, once for each time. */
  readonly stops: TrackedServer[]
}

/** A key of `owner` has disappeared on some node. */
interface Withdrawal {
  readonly owner: TrackedServer
  readonly id: string
  readonly at: number
}

export class SuspensionLimit {
  #suspensions: Suspension[] = []

  recordSuspension(machine: TrackedServer): void {
    const shown = [...machine.shown].flatMap(([id, byEntity]) =>
      [...byEntity.values()].map((publication) => ({ id, publication })),
    )
    this.#suspensions.push({ machine, resumedAt: Infinity, shown, stops: [] })
  }

  recordResume(machine: TrackedServer, now: number): void {
    this.#suspensions.findLast((suspension) => suspension.machine === machine)!.resumedAt = now
  }

  recordStop(server: TrackedServer): void {
    // A machine that stops while it is suspended never passes anything on.
    this.#suspensions = this.#suspensions.filter(
      ({ machine, resumedAt }) => machine !== server || resumedAt !== Infinity,
    )
    for (const { resumedAt, stops } of this.#suspensions) {
      if (resumedAt === Infinity) stops.push(server)
    }
  }

  /** Returns whether the old states of a resumed machine may have displaced the key. */
  excuses({ owner, id, at }: Withdrawal): boolean {
    // Only a standby yields to an earlier incarnation.
    if (owner.standsByUntil < at) return false

    return this.#suspensions.some(({ resumedAt, shown, stops }) => {
      const isPassingOn = resumedAt <= at && at <= resumedAt + passOnMs
      const hasRestartedAndStopped = stops.filter((server) => server === owner).length >= 2
      const oldStatesHaveKey = shown.some(
        (old) => old.id === id && old.publication.server === owner,
      )
      return isPassingOn && hasRestartedAndStopped && !oldStatesHaveKey
    })
  }
}
