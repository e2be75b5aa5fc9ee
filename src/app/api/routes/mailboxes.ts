/**
 * The `/mailboxes` routes, modelled on Asterisk's REST interface. They read and write the voicemail
 * counts that drive MWI lamps.
 */
import { parseMailbox, type MailboxCounts } from '../../../pbx/states/mailbox.ts'
import type * as schemas from '../schemas.ts'
import { notFoundError, type Handlers, type RouteDependencies } from './route.ts'
import { createClientSignal, untilLampsReadable } from './waits.ts'

const toMailboxResponse = (
  name: string,
  { oldMessages, newMessages }: MailboxCounts,
): schemas.Mailbox => ({
  name,
  old_messages: oldMessages,
  new_messages: newMessages,
})

export function mailboxHandlers({ node }: RouteDependencies) {
  return {
    async listMailboxes(_request, reply) {
      await untilLampsReadable(node, createClientSignal(reply))
      return node.list('mwi').map(({ key, value }) => toMailboxResponse(key, value))
    },

    getMailbox({ params }) {
      const name = parseMailbox(params['*'])
      const counts = node.get('mwi', name)
      if (counts !== undefined) return toMailboxResponse(name, counts)
      throw notFoundError(`no server reports the mailbox ${name}`)
    },

    async setMailbox({ params, query: { oldMessages, newMessages } }) {
      await node.set('mwi', parseMailbox(params['*']), { oldMessages, newMessages })
    },

    async unsetMailbox({ params }) {
      // Remove the mailbox under its full name (`100@default`) and also under the name as typed
      // (`100`), because earlier releases stored mailboxes without adding `@default`.
      const removalResults = [
        await node.unset('mwi', parseMailbox(params['*'])),
        await node.internals.cleanUp('mwi', params['*']),
      ]
      if (removalResults.includes(true)) return
      throw notFoundError(`no server reports the mailbox ${params['*']}`)
    },
  } satisfies Partial<Handlers>
}
