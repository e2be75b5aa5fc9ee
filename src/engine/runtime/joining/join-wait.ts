/** The last step of `Node.start`, which waits until the node has joined its cluster. */
import { LampfieldError } from '../../model/error.ts'
import { sleep } from '../../basics/clock.ts'
import type { Seeds } from '../../membership/connectivity/seeds.ts'
import type { Settings } from '../../options.ts'
import type { Readiness } from './readiness.ts'

/**
 * The longest time that `start` takes. A frozen server or a large transfer can delay joining for
 * minutes, and a service manager would take a start of that length for a failure.
 */
export const maxStartMs = 15_000

const pollIntervalMs = 25

/**
 * Whether `start` waits unless it is told otherwise. It does not wait on an injected network, where
 * a test decides when time passes. Nor does it wait if the node can have no peers: it looks for
 * none, and has only random ports, which no other node can know yet.
 */
export function waitsForJoinByDefault(
  { network, mdns = true, peers, listen }: Settings,
  seeds: Pick<Seeds, 'hasOthers'>,
): boolean {
  if (network !== undefined) return false

  const hasKnownPort = listen.length === 0 || listen.some((address) => !address.endsWith('/tcp/0'))
  return mdns || hasKnownPort || peers.length > 0 || seeds.hasOthers
}

/**
 * Resolves once the node has joined and knows whether it has the values, or `signal` is aborted. At
 * the `deadline`, which is a time on the monotonic clock, it logs a warning and resolves too. The
 * result is an error if the node lacks the values, and a configured peer refuses it.
 */
export async function waitForJoin(
  { clock, log }: Pick<Settings, 'clock' | 'log'>,
  readiness: Pick<Readiness, 'completeness' | 'waitingFor' | 'refusal'>,
  deadline: number,
  signal: AbortSignal,
): Promise<LampfieldError | undefined> {
  const isWaiting = (): boolean =>
    readiness.waitingFor !== undefined || readiness.completeness === 'unknown'
  while (isWaiting() && !signal.aborted && clock.now() < deadline) {
    await sleep(clock, Math.min(pollIntervalMs, deadline - clock.now()), signal)
  }
  if (isWaiting() && signal.aborted) return undefined

  const { refusal, waitingFor = 'a configured peer to respond' } = readiness
  if (refusal !== undefined) {
    const message = `this node lacks the values of its cluster, because ${refusal.reason}. ${refusal.remedy}`
    return new LampfieldError('peer-unreachable', message)
  }
  if (isWaiting()) {
    log.warn(
      `this node has started, but is still waiting for ${waitingFor}, so it may lack values until isReady() is true`,
      { isProcessWarning: true },
    )
  }
  return undefined
}
