/**
 * Finds out why a dialled host accepts the connection, but fails the check of the cluster key: its
 * node has a different key, or no node is behind the port. The diagnosis opens a test connection,
 * because a node tells a stranger nothing.
 *
 * Only a repeated refusal is reported. A single one also comes from a node that is restarting or
 * overloaded, and from a firewall or load balancer that resets a connection.
 */
import type { Log } from '../basics/log.ts'
import type { Wording } from '../model/wording.ts'
import type { Telemetry } from '../basics/telemetry.ts'
import { hostOf } from '../network/address.ts'
import { limits } from '../network/limits.ts'
import type { ConnectFailure } from '../network/network.ts'
import { probePort } from './port-probe.ts'

/** Limits the memory and the warnings on a network with many nodes of other clusters. */
const maxWarnedHosts = 100
const maxRefusingAddresses = 1000

export interface HandshakeDiagnosisOptions {
  /** Undefined if this node was given its key. */
  readonly defaultKeyFile: string | undefined
  readonly onFailure: (failure: ConnectFailure) => void
  readonly log: Log
  readonly wording: Pick<Wording, 'shareKey'>
  readonly telemetry: Telemetry
  /** Cancels port probes on shutdown. They use plain TCP sockets, which libp2p does not close. */
  readonly signal: AbortSignal
}

export class HandshakeDiagnosis {
  /** The addresses that have ended the last handshake, oldest first. */
  readonly #refusingAddresses = new Set<string>()
  readonly #warnedHosts = new Set<string>()

  constructor(private readonly options: HandshakeDiagnosisOptions) {}

  /**
   * Call this if the remote side has ended the handshake. A node waits for
   * the first bytes, so if a silent test connection is closed too, no node is behind the port.
   */
  onClosed(address: string, responseTimeoutMs: number, closedAfterMs: number): void {
    const { onFailure, telemetry, signal } = this.options
    const host = hostOf(address)
    const holdMs = closedAfterMs + limits.responseTimeoutMs(0) / 2

    const refusing = this.#refusingAddresses
    const isRepeated = refusing.has(address)
    refusing.add(address)
    if (refusing.size > maxRefusingAddresses) refusing.delete(refusing.values().next().value!)

    const diagnosis = probePort(address, responseTimeoutMs, holdMs, signal).then((result) => {
      if (result === 'closed') onFailure({ kind: 'no-node', host })
      if (result !== 'open') refusing.delete(address)
      // A connection may have opened during the probe.
      if (isRepeated && refusing.has(address)) this.#reportDifferentKey(host)
    })
    telemetry.runInBackground('the diagnosis of a handshake', diagnosis)
  }

  /** Call this when the node at an address has completed a handshake, whichever side dialled. */
  onAccepted(address: string): void {
    this.#refusingAddresses.delete(address)
  }

  #reportDifferentKey(host: string): void {
    this.options.onFailure({ kind: 'cluster-key', host })
    if (this.#warnedHosts.has(host) || this.#warnedHosts.size >= maxWarnedHosts) return
    this.#warnedHosts.add(host)

    const { defaultKeyFile, log, wording } = this.options
    log.warn(
      `${host} has a different cluster key, or no Lampfield node is behind its port, so it shares nothing with this node. ` +
        `To connect the two, ${wording.shareKey(defaultKeyFile)}`,
      { isProcessWarning: true },
    )
  }
}
