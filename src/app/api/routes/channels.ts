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
import { createClientSignal, untilLampsReadable, untilReadable } from './waits.ts'

/**
 * Returns whether a channel should appear in the API's lists of channels. Only `shared_db`, which
 * every node has, is ever hidden. It is left out while it is empty, so that scripts see no
 * unexpected channel on clusters that don't use it.
 */
export function isChannelListed(node: Node, channel: string): boolean {
  const isAlwaysOpen = findBuiltInChannel(channel)?.isAsteriskEvent === false
  return !isAlwaysOpen || node.channels().some((view) => view.channel === channel && view.keys > 0)
}

export function channelHandlers({ node, history, daemon }: RouteDependencies) {
  return {
    // An empty `shared_db` is normally hidden, but list it if it still holds tombstones.
    // `lampfield join` looks for tombstones, to warn that the deletions would spread to the cluster
    // being joined.
    listChannels: () =>
      [...node.channels(), ...listForeignChannels(node)].filter(
        ({ channel, deletions = 0 }) => deletions > 0 || isChannelListed(node, channel),
      ),

    async listKeys({ params: { '*': channel }, query: { pattern } }, reply) {
      const hasLamps = findBuiltInChannel(channel)?.isAsteriskEvent === true
      if (hasLamps) await untilLampsReadable(node, createClientSignal(reply))
      else await untilReadable(node, createClientSignal(reply))

      const values = node.list(channel, pattern)
      if (findBuiltInChannel(channel) !== undefined) return values

      const entries = (await collectEntries(node.entries(channel, pattern))).filter(({ key }) =>
        node.internals.isUncombined(channel, key),
      )
      const uncombinedKeys = Array.from(
        Map.groupBy(entries, ({ key }) => key),
        ([key, entries]) => ({ key, value: null, uncombined: true, entries }),
      )
      return [...values, ...uncombinedKeys].sort(compareKeys)
    },

    async listEntries({ query: { channel, pattern, server } }) {
      if (server !== undefined && !isMember(node, server)) {
        throw notFoundError(`there is no server ${server}`)
      }
      const entries = await collectEntries(node.entries(channel, pattern, { server }))
      return entries.sort(compareKeys)
    },

    explain({ params, query: { channel } }) {
      const explanation = explainWithNote(node, channel, resolveKey(node, channel, params['*']))
      const exclusion = daemon.explainExclusion?.(channel, explanation.key)
      return { ...explanation, ...(exclusion !== undefined && { exclusion }) }
    },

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

const compareKeys = (a: { key: string }, b: { key: string }): number =>
  a.key < b.key ? -1 : Number(a.key > b.key)

/** Lists the channels that live members have, and this node does not. */
function listForeignChannels(node: Node): schemas.Channel[] {
  const ownChannels = new Set(node.channels().map(({ channel }) => channel))
  const foreignRoles = node
    .members()
    .filter(({ status }) => status !== 'dead' && status !== 'left')
    .flatMap(({ channels }) => channels)
    .filter(({ channel }) => !ownChannels.has(channel))

  return Array.from(
    Map.groupBy(foreignRoles, ({ channel }) => channel),
    ([channel, roles]) => ({
      channel,
      publish: false,
      subscribe: false,
      keys: 0,
      ownEntries: 0,
      publishers: roles.filter(({ publish }) => publish).length,
      subscribers: roles.filter(({ subscribe }) => subscribe).length,
    }),
  )
}

function isMember(node: Node, server: string): boolean {
  const names = node.members().flatMap(({ name, entity }) => [name, entity])
  return names.some((name) => name.toLowerCase() === server.toLowerCase())
}

function explainWithNote(node: Node, channel: string, key: string): schemas.Explanation {
  const explanation = node.explain(channel, key)
  const isUncombined = explanation.entries.length > 0 && node.internals.isUncombined(channel, key)
  const note =
    channel === 'device_state'
      ? findDuplicatePhonesWarning(explanation.entries, node.members())
      : undefined

  const rule = note === undefined ? explanation.rule : `${explanation.rule} ${note}`
  return {
    ...explanation,
    rule,
    value: explanation.value ?? null,
    ...(isUncombined && { uncombined: true }),
  }
}
