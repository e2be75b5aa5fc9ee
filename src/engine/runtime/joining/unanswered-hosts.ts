/**
 * Decides whether enough of the configured hosts have answered to rule out that a firewall hides the
 * cluster. A closed port is an answer, because it shows that no node is there.
 */
import type { Seed } from '../../membership/connectivity/seed.ts'
import type { Seeds } from '../../membership/connectivity/seeds.ts'
import { formatPeerAddress, hostOf } from '../../network/address.ts'

export interface UnansweredHost {
  readonly peer: string
  /** False while some host may only be slow, or have a closed port that was not probed yet. */
  readonly isOverdue: boolean
}

/** Returns one of the silent hosts, unless most hosts have answered. This machine counts as one. */
export function findUnansweredHost(
  { configured, configuredPeers }: Pick<Seeds, 'configured' | 'configuredPeers'>,
  ownAddresses: readonly string[],
): UnansweredHost | undefined {
  const hosts = Map.groupBy(configured, ({ address }) => hostOf(address))
  for (const address of ownAddresses) hosts.delete(hostOf(address))

  const silentHosts = [...hosts.values()].filter((seeds) => !seeds.some(hasAnswered))
  const silentNames = configuredPeers.filter(({ isNameServerSilent }) => isNameServerSilent)
  const answerCount = 1 + hosts.size - silentHosts.length
  if (answerCount > silentHosts.length + silentNames.length) return undefined

  const silentSeeds = silentHosts.flat()
  return {
    peer: formatPeerAddress(silentSeeds[0]?.address ?? silentNames[0]!.entry),
    isOverdue: silentSeeds.every(({ failures }) => failures >= 2),
  }
}

const hasAnswered = ({ phase, hasAccepted }: Seed): boolean =>
  hasAccepted || phase === 'refused' || phase === 'reached'
