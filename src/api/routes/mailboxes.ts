/**
 * The `/mailboxes` routes, modelled on Asterisk's REST interface. They read and write the voicemail
 * counts that drive MWI lamps.
 */
import { Type } from 'typebox'
import { maxMessageCount, parseMailbox, type MailboxCounts } from '../../model/mailbox.ts'
import * as schemas from '../schemas.ts'
import { listOf } from '../schemas.ts'
import {
  createRouteOptions,
  createNoContentRouteOptions,
  notFoundError,
  wildcardParams,
  type App,
  type RouteDependencies,
} from './route.ts'

export function addMailboxRoutes(app: App, { node }: RouteDependencies): void {
  const params = wildcardParams('The mailbox, such as `100@default`')
  const countSchema = Type.Integer({ minimum: 0, maximum: maxMessageCount })
  const setMailboxRequest = {
    params,
    querystring: Type.Object({ oldMessages: countSchema, newMessages: countSchema }),
  }
  const toMailboxResponse = (
    name: string,
    { oldMessages, newMessages }: MailboxCounts,
  ): schemas.Mailbox => ({
    name,
    old_messages: oldMessages,
    new_messages: newMessages,
  })

  app.get(
    '/mailboxes',
    createRouteOptions(
      'listMailboxes',
      'The message counts of all mailboxes',
      listOf(schemas.Mailbox),
    ),
    () => node.list('mwi').map(({ key, value }) => toMailboxResponse(key, value)),
  )

  app.get(
    '/mailboxes/*',
    createRouteOptions('getMailbox', 'The message counts of a mailbox', schemas.Mailbox, {
      params,
    }),
    ({ params }) => {
      const name = parseMailbox(params['*'])
      const counts = node.get('mwi', name)
      if (counts !== undefined) return toMailboxResponse(name, counts)
      throw notFoundError(`no server reports the mailbox ${name}`)
    },
  )

  app.put(
    '/mailboxes/*',
    createNoContentRouteOptions(
      'setMailbox',
      'Sets what this server reports for a mailbox',
      setMailboxRequest,
    ),
    async ({ params, query: { oldMessages, newMessages } }, reply) => {
      await node.set('mwi', parseMailbox(params['*']), { oldMessages, newMessages })
      return reply.code(204).send(null)
    },
  )

  app.delete(
    '/mailboxes/*',
    createNoContentRouteOptions(
      'unsetMailbox',
      'Deletes the message counts of a mailbox on all servers',
      { params },
    ),
    async ({ params }, reply) => {
      // Remove the mailbox under its full name (`100@default`) and also under the name as typed
      // (`100`), because earlier releases stored mailboxes without adding `@default`.
      const removalResults = [
        await node.unset('mwi', parseMailbox(params['*'])),
        await node.cleanUp('mwi', params['*']),
      ]
      if (removalResults.includes(true)) return reply.code(204).send(null)
      throw notFoundError(`no server reports the mailbox ${params['*']}`)
    },
  )
}
