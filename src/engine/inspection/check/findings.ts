/**
 * The findings that the consistency check (`lampfield check`) can report about another server, and
 * their messages. A finding says either how that server's data differs from this node's, or why the
 * two could not be compared.
 */
import type { Wording } from '../../model/wording.ts'

export type Finding =
  /** The server is dead, or has not been seen since this node started. */
  | { readonly kind: 'gone' }
  /** The server left the cluster during the check. */
  | { readonly kind: 'left' }
  | { readonly kind: 'restarts' }
  /**
   * The server is reachable only through a relay, for example because a branch office connects only
   * to the head office.
   */
  | { readonly kind: 'relayed' }
  | { readonly kind: 'only-found' }
  | { readonly kind: 'no-answer'; readonly error: string }
  | { readonly kind: 'timeout' }
  | { readonly kind: 'inactive-there'; readonly server: string }
  /**
   * The other server ignores this node's entries, because storing them would exceed that server's
   * entry limit.
   */
  | { readonly kind: 'over-limit' }
  | { readonly kind: 'inactive-here'; readonly server: string }
  | { readonly kind: 'behind-there'; readonly server: string; readonly updates: number }
  | { readonly kind: 'behind-here'; readonly server: string; readonly updates: number }
  | { readonly kind: 'unknown-servers'; readonly count: number }
  | { readonly kind: 'lasting-values'; readonly channel: string }
  /**
   * The two nodes have different cluster states for a key. `here` or `there` is undefined if the
   * key has no value on that node.
   */
  | {
      readonly kind: 'shows'
      readonly channel: string
      readonly key: string
      readonly here: string | undefined
      readonly there: string | undefined
    }

  /**
   * A checksum shows that the two compared nodes disagree on at least one of these keys. The check
   * cannot tell which key, because the values are too long to be sent in full.
   */
  | { readonly kind: 'shows-other'; readonly channel: string; readonly keys: readonly string[] }

/**
 * Whether a finding is harmless: the server could not be compared, but only because it is
 * restarting, has just left, or is reachable only through a relay. Such a finding does not fail the
 * check.
 */
export const isHarmless = ({ kind }: Finding): boolean =>
  kind === 'relayed' || kind === 'restarts' || kind === 'left'

/**
 * Whether a finding is about the values that two nodes compute, rather than the data that they have
 * received. Nodes with the same entries can compute different values if they validate or combine
 * them differently.
 */
export const isClusterStateDifference = ({ kind }: Finding): boolean =>
  kind === 'shows' || kind === 'shows-other'

/** Returns a finding's message, in which "it" is the server that was compared with this node. */
export function describeFinding(finding: Finding, wording: Wording): string {
  switch (finding.kind) {
    case 'gone':
      return `it has crashed or is behind a network partition. Start its node, or repair the network. If it was decommissioned, ${wording.forget()}`
    case 'left':
      return 'it has just left the cluster'
    case 'restarts':
      return 'it is restarting as planned, and its states are kept until it returns'
    case 'relayed':
      return 'it is alive, and its states arrive through other servers: run the check there to compare it'
    case 'only-found':
      return 'it was discovered, and its states have not arrived yet'
    case 'no-answer':
      return `it does not answer this node: ${finding.error}`
    case 'timeout':
      return 'it has not answered in time. If a server or the link is busy, run the check again later'
    case 'inactive-there':
      return `it ignores the states of ${finding.server}`
    case 'over-limit':
      return `this node has more entries than it accepts. Raise ${wording.entriesMax} to the same value on all servers`
    case 'inactive-here':
      return `it uses the states of ${finding.server}, and this node does not`
    case 'behind-there':
      return `it lacks ${formatUpdateCount(finding.updates)} of ${finding.server}`
    case 'behind-here':
      return `this node lacks ${formatUpdateCount(finding.updates)} of ${finding.server}`
    case 'unknown-servers':
      return `it uses the states of servers that this node does not know (${finding.count})`
    case 'lasting-values':
      return `its lasting values in ${finding.channel} differ from this node's`
    case 'shows-other':
      return `it shows a different value from this node for ${formatKeyAlternatives(finding.keys)} in ${finding.channel}`
    case 'shows': {
      const { channel, key, here, there } = finding
      return `it shows ${quoteValue(there)} for ${quoteValue(key)} in ${channel}, and this node ${quoteValue(here)}`
    }
  }
}

const formatUpdateCount = (count: number): string => (count === 1 ? '1 update' : `${count} updates`)

const quoteValue = (text: string | undefined): string =>
  text === undefined ? 'nothing' : JSON.stringify(text)

function formatKeyAlternatives(keys: readonly string[]): string {
  const listed = keys.slice(0, 5).map(quoteValue).join(' or ')
  return keys.length > 5 ? `${listed} or another key with a long value` : listed
}
