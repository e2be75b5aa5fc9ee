/** Asterisk's `/mailboxes`: the message counts behind MWI lamps. */
import { Type } from 'typebox'
import { messagesMax, parseMailbox, type MailboxCounts } from '../../model/mailbox.ts'
import * as schemas from '../schemas.ts'
import { listOf } from '../schemas.ts'
import { about, does, notFound, pathEnd, type App, type Sources } from './route.ts'

export function mailboxRoutes(app: App, { node }: Sources): void {
  const params = pathEnd('The mailbox, such as `100@default`')
  const count = Type.Integer({ minimum: 0, maximum: messagesMax })
  const counts = { params, querystring: Type.Object({ oldMessages: count, newMessages: count }) }
  const view = (name: string, { oldMessages, newMessages }: MailboxCounts): schemas.Mailbox => ({
    name,
    old_messages: oldMessages,
    new_messages: newMessages,
  })

  app.get(
    '/mailboxes',
    about('listMailboxes', 'The message counts of all mailboxes', listOf(schemas.Mailbox)),
    () => node.list('mwi').map(({ key, value }) => view(key, value)),
  )

  app.get(
    '/mailboxes/*',
    about('getMailbox', 'The message counts of a mailbox', schemas.Mailbox, { params }),
    ({ params }) => {
      const name = parseMailbox(params['*'])
      const known = node.get('mwi', name)
      if (known !== undefined) return view(name, known)
      throw notFound(`no live server reports the mailbox ${name}`)
    },
  )

  app.put(
    '/mailboxes/*',
    does('setMailbox', 'Sets what this server reports for a mailbox', counts),
    async ({ params, query: { oldMessages, newMessages } }, reply) => {
      await node.set('mwi', parseMailbox(params['*']), { oldMessages, newMessages })
      return reply.code(204).send(null)
    },
  )

  app.delete(
    '/mailboxes/*',
    does('unsetMailbox', 'Deletes the message counts of a mailbox on all servers', { params }),
    async ({ params }, reply) => {
      // Earlier releases kept a mailbox without a context as it was written.
      const found = [
        await node.unset('mwi', parseMailbox(params['*'])),
        await node.cleanUp('mwi', params['*']),
      ]
      if (found.includes(true)) return reply.code(204).send(null)
      throw notFound(`no server reports the mailbox ${params['*']}`)
    },
  )
}
