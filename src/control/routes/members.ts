/** The HTTP routes about one server. */
import { Type } from 'typebox'
import { apiRoot } from '../client/client.ts'
import { about, notFound, pathEnd, type App, type Sources } from './route.ts'
import { EntryView, listOf } from '../schemas.ts'

/** What each server reports, also one that is dead, and how to forget a server. */
export function serverRoutes(app: App, { node }: Sources): void {
  const search = {
    querystring: Type.Object({
      channel: Type.String({ default: 'device_state' }),
      pattern: Type.String({ default: '*', description: '`*` matches any string.' }),
      server: Type.Optional(
        Type.String({
          description: 'Its name or entity ID. If it is dead, these are its last known states.',
        }),
      ),
    }),
  }
  app.get(
    `${apiRoot}/entries`,
    about('listEntries', 'What each server reports', listOf(EntryView), search),
    ({ query: { channel, pattern, server } }) => {
      const isKnown =
        server === undefined ||
        node.members().some(({ name, entity }) => isEqual(name, server) || isEqual(entity, server))
      if (!isKnown) throw notFound(`there is no server ${server}`)
      return [...node.entries(channel, pattern, { server })].sort((a, b) =>
        a.key < b.key ? -1 : Number(a.key > b.key),
      )
    },
  )
  const about204 = about(
    'forgetServer',
    'Removes a decommissioned server from the member lists of all nodes, and deletes the mailboxes that only it reported',
    Type.Null(),
    {
      params: pathEnd('The name or entity ID of a server that is dead or has left'),
    },
  )
  app.delete(`${apiRoot}/members/*`, about204, async ({ params: { '*': server } }) => {
    if (await node.forget(server)) return null
    throw notFound(`there is no server ${server}`)
  })
}

const isEqual = (a: string, b: string): boolean => a.toLowerCase() === b.toLowerCase()
