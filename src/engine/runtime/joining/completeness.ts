/**
 * Decides whether this node has the lasting values of its cluster. The row numbers are those of the
 * table under "Completeness" in this folder's `../README.md`.
 *
 * Joining is a separate question: a node joins after a bounded wait, so that it can work, even
 * if it still lacks the values.
 */
import type { UnansweredHost } from './unanswered-hosts.ts'

export type Completeness =
  | { readonly kind: 'unknown' }
  | { readonly kind: 'complete' }
  | { readonly kind: 'lacking'; readonly lack: Lack }

/** Why the values are missing. `server` is the name or host of the server that may have them. */
export interface Lack {
  readonly cause: 'silent-server' | 'unanswered-host' | 'cluster-key' | 'cluster-name'
  readonly server: string
}

export interface CompletenessInputs {
  readonly hasSyncedWithComplete: boolean
  readonly hasJoined: boolean
  /** Set while a configured peer refuses this node's key or name. */
  readonly refusal: Lack | undefined
  /** A server that completed a handshake, and whose values this node no longer waits for. */
  readonly silentServer: string | undefined
  /** Whether this node is dialling a configured peer, or expects values from some server. */
  readonly isFetching: boolean
  /** Whether a handshake fails for a reason that may turn out to be a refusal. */
  readonly isDiagnosing: boolean
  /** Set if this node has no store, and at least half of its configured hosts have not answered. */
  readonly unansweredHost: UnansweredHost | undefined
}

/** Returns the next state. The first row that applies decides. */
export function nextCompleteness(state: Completeness, inputs: CompletenessInputs): Completeness {
  const { refusal, silentServer, unansweredHost } = inputs

  // Row 1: this state is final, because a server that appears later may be an empty replacement.
  if (state.kind === 'complete' || inputs.hasSyncedWithComplete) return { kind: 'complete' }
  // Row 2: the values may still arrive in time.
  if (!inputs.hasJoined) return { kind: 'unknown' }
  // Rows 3 and 4: another server exists, and has not sent its values.
  if (refusal !== undefined) return { kind: 'lacking', lack: refusal }
  if (silentServer !== undefined) {
    return { kind: 'lacking', lack: { cause: 'silent-server', server: silentServer } }
  }
  // Row 5: a peer accepts this node after all, but the values are still on their way.
  if (inputs.isFetching) return state
  // Row 6: the failure may turn out to be a refusal.
  if (inputs.isDiagnosing) return state
  // Row 7: the only copies of the values may be behind a firewall.
  if (unansweredHost !== undefined) {
    const lack = { cause: 'unanswered-host', server: unansweredHost.peer } as const
    return unansweredHost.isOverdue ? { kind: 'lacking', lack } : state
  }
  // Row 8: nothing suggests that other values exist, as on the first nodes of a cluster.
  return { kind: 'complete' }
}

/** The `reason` is worded to follow "because", and the `remedy` is a sentence. */
export function describeLack({ cause, server }: Lack): { reason: string; remedy: string } {
  if (cause === 'silent-server') {
    return {
      reason: `${server} connected but did not send them`,
      remedy: 'Check that server, or restart this node to go on without it.',
    }
  }

  if (cause === 'unanswered-host') {
    return {
      reason: `its peer ${server} does not answer`,
      remedy:
        'Check the firewall and the name server, start that machine, or remove it from the peers.',
    }
  }

  if (cause === 'cluster-key') {
    // A node tells a stranger nothing, so it cannot be told from a proxy that hangs up.
    return {
      reason: `its peer ${server} refuses its cluster key, or is a proxy or another program with no node behind it`,
      remedy: 'Give both the same key, or correct or remove that peer address.',
    }
  }

  return {
    reason: `its peer ${server} refuses its cluster name`,
    remedy: 'Give both the same name, or correct or remove that peer address.',
  }
}
