/** The commands that read and change the voicemail counts behind MWI lamps. */
import { ifNotFound, wasFound } from '../../api/client/fallbacks.ts'
import { maxMessageCount, parseMailbox } from '../../../pbx/states/mailbox.ts'
import { parseWholeNumber } from '../../daemon/configuration/value-parsers.ts'
import { formatTable } from '../../user-io/terminal.ts'
import { alias, command, query, type Command } from '../command.ts'

const listMailboxes = query({
  usage: 'mailboxes',
  summary: 'List mailboxes and their message counts',
  help: 'Lists the message counts (MWI) of all mailboxes.',
  request: ({ client }) => client.request('listMailboxes'),
  show: (mailboxes, output) =>
    mailboxes.length === 0
      ? 'no server reports a mailbox'
      : formatTable(output, mailboxes, {
          MAILBOX: ({ name }) => name,
          NEW: (mailbox) => mailbox.new_messages,
          OLD: (mailbox) => mailbox.old_messages,
        }),
})

export const mailboxCommands: readonly Command[] = [
  listMailboxes,
  alias('mwi list', listMailboxes),
  query({
    usage: 'mwi get <mailbox>',
    summary: 'Print the message counts of a mailbox',
    help: 'Prints the message counts of a mailbox. Exits with 1 if no counts are known. Counts remain when the server that reported them stops or crashes.',
    examples: ['mwi get 100@default'],
    request: ({ client, args: [mailbox] }) =>
      client.request('getMailbox', { key: parseMailbox(mailbox) }).catch(ifNotFound(null)),
    show: (counts) =>
      counts === null
        ? 'no message counts are known for this mailbox'
        : `${counts.new_messages} new, ${counts.old_messages} old`,
    isSuccess: (counts) => counts !== null,
  }),
  command({
    usage: 'mwi set <mailbox> <new> [old]',
    summary: 'Set the message counts of a mailbox',
    help: 'Sets the numbers of new and old messages that this server reports for a mailbox.',
    examples: ['mwi set 100@default 2 1', 'mwi set 100@default 0'],
    run: ({ client, args: [mailbox, newMessages, oldMessages = '0'] }) =>
      client.request('setMailbox', {
        key: parseMailbox(mailbox),
        query: {
          newMessages: parseWholeNumber(newMessages, 0, maxMessageCount),
          oldMessages: parseWholeNumber(oldMessages, 0, maxMessageCount),
        },
      }),
  }),
  command({
    usage: 'mwi unset <mailbox>',
    summary: 'Delete the message counts of a mailbox',
    help: 'Deletes the message counts of a mailbox on all servers, whichever server reported them.',
    examples: ['mwi unset 100@default'],
    async run({ client, args: [mailbox], terminal }) {
      const name = parseMailbox(mailbox)
      if (await wasFound(client.request('unsetMailbox', { key: name }))) {
        terminal.stdout.write(`deleted ${name} on all servers\n`)
      } else {
        terminal.stderr.write(`no server reports ${name}\n`)
      }
    },
  }),
]
