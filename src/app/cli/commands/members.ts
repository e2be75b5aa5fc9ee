/**
 * Three CLI commands: `members` lists the cluster's servers, `channels` lists the channels, and
 * `forget` removes a decommissioned server.
 */
import { ifUnsubscribed, wasFound } from '../../api/client/fallbacks.ts'
import type { Member } from '../../api/schemas.ts'
import { shellQuote } from '../../../engine/model/name.ts'
import { findBuiltInChannel } from '../../../pbx/states/built-in-channels.ts'
import { formatDuration, colourize, formatTable, type Output } from '../../user-io/terminal.ts'
import { command, query, type Command } from '../command.ts'

export const memberCommands: readonly Command[] = [
  query({
    usage: 'members',
    summary: 'List the servers of the cluster',
    help: 'Lists the servers of the cluster, as this node sees them. DURATION is how long a server has had its status. PROXIMITY is far across a WAN link, and near otherwise. TIMEOUT is how long a server can be silent before its states are discarded.',
    request: ({ client }) => client.request('listMembers'),
    show(members, output) {
      const listing = formatTable(output, members, {
        ENTITY: ({ entity }) => entity,
        NAME: ({ name }) => name,
        STATUS: ({ status }) => status,
        DURATION: ({ statusForMs }) => formatDuration(statusForMs),
        'LAST-SEEN': ({ heardAgoMs }) => formatDuration(heardAgoMs),
        LINK: ({ status, connected }) => (status === 'self' ? '-' : connected ? 'direct' : 'none'),
        RTT: ({ roundTripMs }) => (roundTripMs === null ? '-' : `${roundTripMs.toFixed(1)} ms`),
        ENTRIES: ({ entries }) => entries,
        VERSION: ({ version }) => version ?? '-',
        PROXIMITY: ({ status, distance }) => (status === 'self' ? '-' : distance),
        TIMEOUT: ({ status, silenceMaxMs }) =>
          status === 'self' ? '-' : formatDuration(silenceMaxMs),
        ...(members.some(({ standby }) => standby) && {
          STANDBY: ({ standby }: (typeof members)[number]) => (standby ? 'yes' : 'no'),
        }),
      })
      const reasons = members.flatMap(({ name, status, reason }) =>
        reason === undefined ? [] : [`${name} is ${status}: ${reason}`],
      )
      const alarms = new Set(members.flatMap((member) => formatAlarmLines(member, output)))
      return [listing, ...reasons, ...alarms].join('\n')
    },
  }),
  query({
    usage: 'channels',
    summary: 'List the event channels',
    help: 'Lists the event channels of this node and of the other members, with the number of servers that publish and subscribe to them.',
    request: ({ client }) => client.request('listChannels'),
    show(channels, output) {
      const listing = formatTable(output, channels, {
        CHANNEL: ({ channel }) => channel,
        PUBLISH: ({ publish }) => (publish ? 'yes' : 'no'),
        SUBSCRIBE: ({ subscribe }) => (subscribe ? 'yes' : 'no'),
        KEYS: ({ keys, publish, subscribe }) => (publish || subscribe ? keys : '-'),
        OWN: ({ ownEntries }) => ownEntries,
        PUBLISHERS: ({ publishers }) => publishers,
        SUBSCRIBERS: ({ subscribers }) => subscribers,
      })
      const notes = channels
        .filter(({ publish, subscribe }) => !publish && !subscribe)
        .map(({ channel }) => describeHowToRead(channel))
      return [listing, ...notes].join('\n')
    },
  }),
  command({
    usage: 'forget <server>',
    summary: 'Remove a decommissioned server',
    help: 'Removes a decommissioned server from the member lists of all servers. It also deletes the message counts that this server left behind. With mailbox_storage = auto, a server that has the same mailbox and ran beside this one keeps the last count until the mailbox changes. If the server comes back, it rejoins as usual, and the counts of its Asterisk return.',
    examples: ['forget pbx3'],
    async run({ client, args: [server], terminal }) {
      // Forgetting a server can delete its mailboxes. List the mailboxes before and after, to tell
      // the user which ones were deleted. The list is empty if the node does not subscribe to
      // mailbox events.
      const fetchMailboxNames = async (): Promise<string[]> =>
        (await client.request('listMailboxes').catch(ifUnsubscribed([]))).map(({ name }) => name)
      const mailboxesBefore = await fetchMailboxNames()
      if (!(await wasFound(client.request('forgetServer', { key: server })))) {
        terminal.stderr.write(`there is no server ${server}: "lampfield members" lists them\n`)
        return false
      }

      const mailboxesAfter = new Set(await fetchMailboxNames())
      const deleted = mailboxesBefore.filter((name) => !mailboxesAfter.has(name))
      if (deleted.length > 0) {
        terminal.stdout.write(`deleted its mailboxes on all servers: ${deleted.join(', ')}\n`)
      }
      return true
    },
  }),
]

function describeHowToRead(channel: string): string {
  const remedy =
    findBuiltInChannel(channel) === undefined
      ? `start this node with --read-channel ${shellQuote(channel)}, or add it to read_channel`
      : 'add it to subscribe_event'
  return `Only other members have ${channel}. To read it, ${remedy} in lampfield.conf.`
}

/**
 * Formats a member's alarms, one per line. The `unheard` alarm (no other server has been seen) is
 * printed as a mere note, because the cluster may really consist of one server.
 */
function formatAlarmLines({ alarms, alarmDetails }: Member, output: Output): string[] {
  const notes = alarmDetails
    .filter(({ kind }) => kind === 'unheard')
    .map(({ sentence }) => sentence)
  return alarms.map((alarm) =>
    notes.includes(alarm) ? `note: ${alarm}` : colourize(output, `alarm: ${alarm}`, 'red'),
  )
}
