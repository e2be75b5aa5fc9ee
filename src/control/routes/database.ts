/**
 * The HTTP routes for shared values by family and key: as JSON, and as plain text for Asterisk's dialplan
 * function CURL.
 */
import { PassThrough, type Readable } from 'node:stream'
import { Type } from 'typebox'
import type { Node, SetOptions } from '../../cluster/node.ts'
import { anObject } from '../../model/arguments.ts'
import { invalid, type LampfieldError } from '../../model/error.ts'
import { isCallTarget } from '../../model/user-features.ts'
import { apiRoot } from '../client/client.ts'
import { parseValue, type Fields } from './request-body.ts'
import { BulkWriter, importLimits, isInFamily, type Report } from './database-bulk.ts'
import { about, does, notFound, pathEnd, type App, type Sources } from './route.ts'
import { clientSignal, untilReadable } from './waits.ts'
import { DatabaseValue, listOf, Progress, ttlMs } from '../schemas.ts'

const channel = 'shared_db'
const linesType = 'application/x-ndjson'
const params = pathEnd('The family and the key, such as `desk/100`')
const written = {
  params,
  querystring: Type.Object({
    value: Type.String({ description: 'Up to 1,000 characters on one line.' }),
    ttlMs,
  }),
}

/** HTTP on loopback needs no token, so every program on a server could send calls to any number. */
async function put(node: Node, key: string, value: string, options: SetOptions): Promise<void> {
  if (isCallTarget(key)) {
    const [family] = key.split('/')
    throw invalid(`the family ${family} has the forwardings of users: set them in Asterisk`)
  }
  await node.set(channel, key, value, options)
}

export function databaseRoutes(app: App, { node }: Sources): void {
  const path = `${apiRoot}/db/*`
  const search = {
    querystring: Type.Object({
      family: Type.Optional(Type.String({ description: 'Default: all families.' })),
      expiring: Type.Boolean({ default: false, description: 'Only values that expire.' }),
    }),
  }
  app.get(
    `${apiRoot}/db`,
    about('listValues', 'The shared values of a family', listOf(DatabaseValue), search),
    async ({ query: { family, expiring } }, reply) => {
      await untilReadable(node, clientSignal(reply))
      const values = node.list(channel).filter(({ key }) => isInFamily(key, family))
      return expiring ? values.filter(({ expiresAt }) => expiresAt !== undefined) : values
    },
  )
  app.get(
    path,
    about('getValue', 'The shared value of a key', DatabaseValue, { params }),
    ({ params: { '*': key } }) => {
      const { value, expiresAt } = node.explain(channel, key)
      if (typeof value === 'string') {
        return { key, value, ...(expiresAt !== undefined && { expiresAt }) }
      }
      throw notFound(`there is no key ${key}`)
    },
  )
  app.put(
    path,
    {
      ...does('putValue', 'Sets the shared value of a key on all servers', written),
      config: { parseFields: parseValue },
    },
    async ({ params, query }, reply) => {
      await put(node, params['*'], query.value, { ttlMs: query.ttlMs })
      return reply.code(204).send(null)
    },
  )
  app.delete(
    path,
    does('deleteValue', 'Deletes a key on all servers', { params }),
    async ({ params }, reply) => {
      if (await node.unset(channel, params['*'])) return reply.code(204).send(null)
      throw notFound(`there is no key ${params['*']}`)
    },
  )

  const plain = (description: string) => ({
    200: { description, content: { 'text/plain': { schema: Type.String() } } },
  })
  const read = about('getValueText', 'The shared value of a key, for a dialplan', Type.String(), {
    params,
  }).schema
  const value = plain(
    'The text and nothing else. It is empty if there is no such key, as with the function DB.',
  )
  app.get(
    '/db/*',
    { schema: { ...read, response: { ...read.response, ...value } } },
    async ({ params }, reply) =>
      reply.type('text/plain; charset=utf-8').send(node.get(channel, params['*']) ?? ''),
  )
  const write = about(
    'putValueText',
    'Sets the shared value of a key from a dialplan. An empty one deletes the key',
    Type.String(),
    written,
  ).schema
  app.post(
    '/db/*',
    {
      schema: { ...write, response: { ...write.response, ...plain('`ok`') } },
      // Here null deletes the key, as an empty value does.
      config: {
        parseFields: (fields: Fields) =>
          parseValue(fields['value'] === null ? { ...fields, value: '' } : fields),
      },
    },
    async ({ params, query }, reply) => {
      await (query.value === ''
        ? node.unset(channel, params['*'])
        : put(node, params['*'], query.value, { ttlMs: query.ttlMs }))
      return reply.type('text/plain; charset=utf-8').send('ok')
    },
  )
}

/**
 * Imports values, and deletes families. Both can take seconds, so their answers report progress.
 */
export function bulkRoutes(app: App, { node, program }: Sources): void {
  const writer = new BulkWriter(node, program.entriesMax)
  const description =
    'One JSON object on each line. The last one has `done` equal to `total`, or a `code` and a `detail` if the work failed.'
  const lines = {
    200: { description, content: { [linesType]: { schema: Type.Unsafe<Readable>(Progress) } } },
  }

  const body = Type.Object({ values: Type.Array(DatabaseValue, { maxItems: importLimits.values }) })
  const upload = {
    bodyLimit: importLimits.requestBytes,
    preValidation: async (request: { body: unknown }) => {
      request.body = parseImport(request.body)
    },
  }
  const summary =
    'Sets many shared values on all servers, or none if one is refused. It skips expired ones and the family CF'
  const write = about('importValues', summary, Progress).schema
  app.post(
    `${apiRoot}/db`,
    {
      schema: { ...write, body, response: { ...write.response, ...lines } },
      ...upload,
    },
    async ({ body }, reply) => {
      const progress = await progressOf((report) =>
        writer.import(body.values, report, clientSignal(reply)),
      )
      return reply.type(linesType).send(progress)
    },
  )

  const querystring = Type.Object({
    family: Type.String({ description: 'Such as `desk` or `AMPUSER/100`.' }),
  })
  const replace = about(
    'replaceValues',
    'Replaces the values of a family on all servers, and writes only the differences',
    Progress,
    { querystring },
  ).schema
  app.put(
    `${apiRoot}/db`,
    { schema: { ...replace, body, response: { ...replace.response, ...lines } }, ...upload },
    async ({ query, body }, reply) => {
      const progress = await progressOf((report) =>
        writer.replaceFamily(query.family, body.values, report, clientSignal(reply)),
      )
      return reply.type(linesType).send(progress)
    },
  )

  const remove = about('deleteValues', 'Deletes all keys of a family on all servers', Progress, {
    querystring,
  }).schema
  app.delete(
    `${apiRoot}/db`,
    { schema: { ...remove, response: { ...remove.response, ...lines } } },
    async ({ query }, reply) => {
      const progress = await progressOf((report) =>
        writer.deleteFamily(query.family, report, clientSignal(reply)),
      )
      return reply.type(linesType).send(progress)
    },
  )
}

/** The validator reports a body of another shape. */
function parseImport(body: unknown): unknown {
  const { values } = (body ?? {}) as Fields
  if (!Array.isArray(values)) return body

  const parse = (item: Fields, at: number): Fields =>
    anObject.test(item)
      ? parseValue(item, `nothing was imported, because of value ${at + 1}`)
      : item
  return { values: values.map(parse) }
}

/**
 * The reports of some work as lines. Rejects if it fails before the first one. The work goes on
 * when the reader has gone.
 */
function progressOf(work: (report: Report) => Promise<void>): Promise<Readable> {
  return new Promise((resolve, reject) => {
    const lines = new PassThrough()
    const report: Report = (progress) => {
      lines.write(`${JSON.stringify(progress)}\n`)
      resolve(lines)
    }
    work(report).then(
      () => lines.end(),
      (error: LampfieldError) => {
        lines.end(`${JSON.stringify({ code: error.code, detail: error.message })}\n`)
        reject(error)
      },
    )
  })
}
