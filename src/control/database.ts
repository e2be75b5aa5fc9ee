/** The HTTP routes for texts by family and key: as JSON, and as plain text for Asterisk's dialplan function CURL. */
import { Type } from 'typebox'
import type { Node, SetOptions } from '../cluster/node.ts'
import { forwardings } from '../model/database.ts'
import { invalid } from '../model/error.ts'
import { apiRoot } from './client.ts'
import { about, does, notFound, pathEnd, type App, type Sources } from './routes.ts'
import { DatabaseValue, listOf, ttlMs } from './schemas.ts'

const channel = 'shared_db'
const params = pathEnd('The family and the key, such as `desk/100`')
const written = { params, querystring: Type.Object({ value: Type.String({ description: 'Up to 1,000 characters on one line.' }), ttlMs }) }

/** HTTP on loopback needs no token, so every program on a server could send calls to any number. */
async function put(node: Node, key: string, value: string, options: SetOptions): Promise<void> {
  if (key.startsWith(forwardings)) throw invalid('the family CF has the forwardings of users: set them in Asterisk')
  await node.set(channel, key, value, options)
}

export function databaseRoutes(app: App, { node }: Sources): void {
  const path = `${apiRoot}/db/*`
  const search = { querystring: Type.Object({ family: Type.Optional(Type.String({ description: 'Default: all families.' })) }) }
  app.get(`${apiRoot}/db`, about('listValues', 'The texts of a family', listOf(DatabaseValue), search), ({ query: { family } }) =>
    node.list(channel).filter(({ key }) => family === undefined || `${key}/`.startsWith(`${family}/`)),
  )
  app.get(path, about('getValue', 'The text of a key', DatabaseValue, { params }), ({ params: { '*': key } }) => {
    const value = node.get(channel, key)
    if (value !== undefined) return { key, value }
    throw notFound(`there is no key ${key}`)
  })
  app.put(path, does('putValue', 'Sets the text of a key for all servers', written), async ({ params, query }, reply) => {
    await put(node, params['*'], query.value, { ttlMs: query.ttlMs })
    return reply.code(204).send(null)
  })
  app.delete(path, does('deleteValue', 'Deletes a key for all servers', { params }), async ({ params }, reply) => {
    if (await node.unset(channel, params['*'])) return reply.code(204).send(null)
    throw notFound(`there is no key ${params['*']}`)
  })

  const plain = (description: string) => ({ 200: { description, content: { 'text/plain': { schema: Type.String() } } } })
  const read = about('getValueText', 'The text of a key, for a dialplan', Type.String(), { params }).schema
  const value = plain('The text and nothing else. It is empty if there is no such key, as with the function DB.')
  app.get('/db/*', { schema: { ...read, response: { ...read.response, ...value } } }, async ({ params }, reply) =>
    reply.type('text/plain; charset=utf-8').send(node.get(channel, params['*']) ?? ''),
  )
  const write = about('putValueText', 'Sets the text of a key from a dialplan. An empty one deletes the key', Type.String(), written).schema
  app.post('/db/*', { schema: { ...write, response: { ...write.response, ...plain('`ok`') } } }, async ({ params, query }, reply) => {
    await (query.value === '' ? node.unset(channel, params['*']) : put(node, params['*'], query.value, { ttlMs: query.ttlMs }))
    return reply.type('text/plain; charset=utf-8').send('ok')
  })
}
