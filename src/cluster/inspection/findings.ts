/** What a check can find out about another server, and its message. */

export type Finding =
  /** The server is dead, or missing since this node's start. */
  | { readonly kind: 'gone' }
  /** The server has said goodbye during the check. */
  | { readonly kind: 'left' }
  | { readonly kind: 'restarts' }
  /** A site may reach only its head office. */
  | { readonly kind: 'relayed' }
  | { readonly kind: 'only-found' }
  | { readonly kind: 'no-answer'; readonly error: string }
  | { readonly kind: 'inactive-there'; readonly server: string }
  /** The server discards the feed of this node, which exceeds its entry limit. */
  | { readonly kind: 'over-limit' }
  | { readonly kind: 'inactive-here'; readonly server: string }
  | { readonly kind: 'behind-there'; readonly server: string; readonly updates: number }
  | { readonly kind: 'behind-here'; readonly server: string; readonly updates: number }
  | { readonly kind: 'unknown-servers'; readonly count: number }
  | { readonly kind: 'lasting-values'; readonly channel: string }
  /** The cluster state of a key differs. A value is undefined where the key has none. */
  | {
      readonly kind: 'shows'
      readonly channel: string
      readonly key: string
      readonly here: string | undefined
      readonly there: string | undefined
    }

  /** The checksums of these keys differ, and their values are too long to be sent whole. */
  | { readonly kind: 'shows-other'; readonly channel: string; readonly keys: readonly string[] }

/** The server cannot be compared, and that is no fault. */
export const isHarmless = ({ kind }: Finding): boolean =>
  kind === 'relayed' || kind === 'restarts' || kind === 'left'

/** Validators and reducers can make two nodes show different states for the same entries. */
export const isClusterStateDifference = ({ kind }: Finding): boolean =>
  kind === 'shows' || kind === 'shows-other'

/** "It" is the other server. */
export function describeFinding(finding: Finding): string {
  switch (finding.kind) {
    case 'gone':
      return 'it has crashed or is behind a network partition. If it was decommissioned, run "lampfield forget" with its name'
    case 'left':
      return 'it has just left the cluster'
    case 'restarts':
      return 'it is restarting as planned, and its states stay meanwhile'
    case 'relayed':
      return 'it is alive, and its states arrive through other servers: run the check there to compare it'
    case 'only-found':
      return 'it was discovered, and its states have not arrived yet'
    case 'no-answer':
      return `it does not answer this node: ${finding.error}`
    case 'inactive-there':
      return `it ignores the states of ${finding.server}`
    case 'over-limit':
      return 'this node has more entries than it accepts. Raise entries_max to the same value on all servers'
    case 'inactive-here':
      return `it uses the states of ${finding.server}, and this node does not`
    case 'behind-there':
      return `it lacks ${formatUpdateCount(finding.updates)} of ${finding.server}`
    case 'behind-here':
      return `this node lacks ${formatUpdateCount(finding.updates)} of ${finding.server}`
    case 'unknown-servers':
      return `it uses the states of servers that this node does not know (${finding.count})`
    case 'lasting-values':
      return `it has other lasting values in ${finding.channel} than this node`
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
