/**
 * Read-only HTTP routes that work for any channel: `/channels`, `/entries`, `/explain` and
 * `/history`.
 */
import type { Node } from '../../../engine/node/node.ts'
import { findBuiltInChannel } from '../../../pbx/states/built-in-channels.ts'
import { findDuplicatePhonesWarning } from '../inspection/duplicate-phones.ts'
import { collectEntries } from '../inspection/read-entries.ts'
import type * as schemas from '../schemas.ts'
import { resolveKey, notFoundError, type Handlers, type RouteDependencies } from './route.ts'

/**
 * Returns whether a channel should appear in the API's lists of channels. Only `shared_db`, which
 * every node has, is ever hidden. It is left out while it is empty, so that scripts see no
 * unexpected channel on clusters that don't use it.
 */
export function isChannelListed(node: Node, channel: string): boolean {
  const isAlwaysOpen = findBuiltInChannel(channel)?.isAsteriskEvent === false
  return !isAlwaysOpen || node.channels().some((view) => view.channel === channel && view.keys > 0)
}

export function channelHandlers({ node, history }: RouteDependencies) {
  return {
    // An empty `shared_db` is normally hidden, but list it if it still holds tombstones.
    // `lampfield join` looks for tombstones, to warn that the deletions would spread to the cluster
    // being joined.
    listChannels: () =>
      node
        .channels()
        .filter(({ channel, deletions = 0 }) => deletions > 0 || isChannelListed(node, channel)),

    async listEntries({ query: { channel, pattern, server } }) {
      if (server !== undefined && !isMember(node, server)) {
        throw notFoundError(`there is no server ${server}`)
      }
      const entries = await collectEntries(node.entries(channel, pattern, { server }))
      return entries.sort((a, b) => (a.key < b.key ? -1 : Number(a.key > b.key)))
    },

    explain: ({ params, query }) =>
      explainWithNote(node, query.channel, resolveKey(node, query.channel, params['*'])),

    getHistory({ params, query }) {
      const name = resolveKey(node, query.channel, params['*'])
      // Called only as a check: `get` throws if this node does not subscribe to the channel.
      node.get(query.channel, name)
      return history.historyOfKey(
        query.channel,
        name,
        query.since === undefined ? 0 : Date.parse(query.since),
      )
    },
  } satisfies Partial<Handlers>
}

function isMember(node: Node, server: string): boolean {
  const names = node.members().flatMap(({ name, entity }) => [name, entity])
  return names.some((name) => name.toLowerCase() === server.toLowerCase())
}

function explainWithNote(node: Node, channel: string, key: string): schemas.Explanation {
  const explanation = node.explain(channel, key)
  const note =
    channel === 'device_state'
      ? findDuplicatePhonesWarning(explanation.entries, node.members())
      : undefined

  const rule = note === undefined ? explanation.rule : `${explanation.rule} ${note}`
  return { ...explanation, rule, value: explanation.value ?? null }
}
