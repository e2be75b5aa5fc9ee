/**
 * HTTP routes for shared values, whose keys have the form `family/key`. There is a JSON API, and
 * plain-text routes with which Asterisk's dialplan function `CURL()` can read and write single
 * values.
 */
import { PassThrough, type Readable } from 'node:stream'
import { Type } from 'typebox'
import type { Node, SetOptions } from '../../cluster/node.ts'
import { anObject } from '../../model/arguments.ts'
import { invalidArgument, type LampfieldError } from '../../model/error.ts'
import { isCallTargetKey } from '../../model/user-features.ts'
import { apiRoot } from '../client/client.ts'
import { parseValueFields, type RequestFields } from './request-body.ts'
import { BulkWriter, importLimits, isInFamily, type ProgressReporter } from './database-bulk.ts'
import {
  createRouteOptions,
  createNoContentRouteOptions,
  notFoundError,
  wildcardParams,
  type App,
  type RouteDependencies,
} from './route.ts'
import { createClientSignal, untilReadable } from './waits.ts'
import { DatabaseValue, listOf, Progress, ttlMs } from '../schemas.ts'

const channel = 'shared_db'
const ndjsonContentType = 'application/x-ndjson'
const params = wildcardParams('The family and the key, such as `desk/100`')
const putValueRequest = {
  params,
  querystring: Type.Object({
    value: Type.String({ description: 'Up to 1,000 characters on one line.' }),
    ttlMs,
  }),
}

/**
 * Sets a shared value, but throws if the key is for a user's call forwarding number (`CF/...`).
 * HTTP on loopback needs no token, so any local program could otherwise redirect calls to an
 * arbitrary number.
 */
async function putValue(
  node: Node,
  key: string,
  value: string,
  options: SetOptions,
): Promise<void> {
  if (isCallTargetKey(key)) {
    const [family] = key.split('/')
    throw invalidArgument(
      `the family ${family} holds users' call forwarding settings: set them in Asterisk`,
    )
  }
  await node.set(channel, key, value, options)
}

export function addDatabaseRoutes(app: App, { node }: RouteDependencies): void {
  const path = `${apiRoot}/db/*`
  const listRequest = {
    querystring: Type.Object({
      family: Type.Optional(Type.String({ description: 'Default: all families.' })),
      expiring: Type.Boolean({ default: false, description: 'Only values that expire.' }),
    }),
  }
  app.get(
    `${apiRoot}/db`,
    createRouteOptions(
      'listValues',
      'The shared values of a family',
      listOf(DatabaseValue),
      listRequest,
    ),
    async ({ query: { family, expiring } }, reply) => {
      await untilReadable(node, createClientSignal(reply))
      const values = node.list(channel).filter(({ key }) => isInFamily(key, family))
      return expiring ? values.filter(({ expiresAt }) => expiresAt !== undefined) : values
    },
  )
  app.get(
    path,
    createRouteOptions('getValue', 'The shared value of a key', DatabaseValue, { params }),
    ({ params: { '*': key } }) => {
      const { value, expiresAt } = node.explain(channel, key)
      if (typeof value === 'string') {
        return { key, value, ...(expiresAt !== undefined && { expiresAt }) }
      }
      throw notFoundError(`there is no key ${key}`)
    },
  )
  app.put(
    path,
    {
      ...createNoContentRouteOptions(
        'putValue',
        'Sets the shared value of a key on all servers',
        putValueRequest,
      ),
      config: { parseFields: parseValueFields },
    },
    async ({ params, query }, reply) => {
      await putValue(node, params['*'], query.value, { ttlMs: query.ttlMs })
      return reply.code(204).send(null)
    },
  )
  app.delete(
    path,
    createNoContentRouteOptions('deleteValue', 'Deletes a key on all servers', { params }),
    async ({ params }, reply) => {
      if (await node.unset(channel, params['*'])) return reply.code(204).send(null)
      throw notFoundError(`there is no key ${params['*']}`)
    },
  )

  const plainTextResponse = (description: string) => ({
    200: { description, content: { 'text/plain': { schema: Type.String() } } },
  })
  const readSchema = createRouteOptions(
    'getValueText',
    'The shared value of a key, for a dialplan',
    Type.String(),
    {
      params,
    },
  ).schema
  const valueResponse = plainTextResponse(
    'The value as plain text. Empty if the key does not exist, as with Asterisk’s DB() function.',
  )
  app.get(
    '/db/*',
    { schema: { ...readSchema, response: { ...readSchema.response, ...valueResponse } } },
    async ({ params }, reply) =>
      reply.type('text/plain; charset=utf-8').send(node.get(channel, params['*']) ?? ''),
  )
  const writeSchema = createRouteOptions(
    'putValueText',
    'Sets the shared value of a key from a dialplan. An empty value deletes the key',
    Type.String(),
    putValueRequest,
  ).schema
  app.post(
    '/db/*',
    {
      schema: {
        ...writeSchema,
        response: { ...writeSchema.response, ...plainTextResponse('`ok`') },
      },
      // On this route a null value deletes the key, just like an empty string.
      config: {
        parseFields: (fields: RequestFields) =>
          parseValueFields(fields['value'] === null ? { ...fields, value: '' } : fields),
      },
    },
    async ({ params, query }, reply) => {
      await (query.value === ''
        ? node.unset(channel, params['*'])
        : putValue(node, params['*'], query.value, { ttlMs: query.ttlMs }))
      return reply.type('text/plain; charset=utf-8').send('ok')
    },
  )
}

/**
 * Adds the routes that import, replace or delete many shared values at once. These operations can
 * take seconds, so the responses stream progress reports.
 */
export function addBulkRoutes(app: App, { node, daemon }: RouteDependencies): void {
  const writer = new BulkWriter(node, daemon.entriesMax)
  const description =
    'One JSON object on each line. The last one has `done` equal to `total`, or a `code` and a `detail` if the work failed.'
  const progressResponse = {
    200: {
      description,
      content: { [ndjsonContentType]: { schema: Type.Unsafe<Readable>(Progress) } },
    },
  }

  const body = Type.Object({ values: Type.Array(DatabaseValue, { maxItems: importLimits.values }) })
  const uploadOptions = {
    bodyLimit: importLimits.requestBytes,
    preValidation: async (request: { body: unknown }) => {
      request.body = parseImportBody(request.body)
    },
  }
  const summary =
    'Sets many shared values on all servers, or none if any is rejected. Skips expired values and the CF family'
  const writeSchema = createRouteOptions('importValues', summary, Progress).schema
  app.post(
    `${apiRoot}/db`,
    {
      schema: { ...writeSchema, body, response: { ...writeSchema.response, ...progressResponse } },
      ...uploadOptions,
    },
    async ({ body }, reply) => {
      const progress = await streamProgress((reportProgress) =>
        writer.importValues(body.values, reportProgress, createClientSignal(reply)),
      )
      return reply.type(ndjsonContentType).send(progress)
    },
  )

  const querystring = Type.Object({
    family: Type.String({ description: 'Such as `desk` or `AMPUSER/100`.' }),
  })
  const replaceSchema = createRouteOptions(
    'replaceValues',
    'Replaces the values of a family on all servers, and writes only the differences',
    Progress,
    { querystring },
  ).schema
  app.put(
    `${apiRoot}/db`,
    {
      schema: {
        ...replaceSchema,
        body,
        response: { ...replaceSchema.response, ...progressResponse },
      },
      ...uploadOptions,
    },
    async ({ query, body }, reply) => {
      const progress = await streamProgress((reportProgress) =>
        writer.replaceFamily(query.family, body.values, reportProgress, createClientSignal(reply)),
      )
      return reply.type(ndjsonContentType).send(progress)
    },
  )

  const deleteSchema = createRouteOptions(
    'deleteValues',
    'Deletes all keys of a family on all servers',
    Progress,
    {
      querystring,
    },
  ).schema
  app.delete(
    `${apiRoot}/db`,
    { schema: { ...deleteSchema, response: { ...deleteSchema.response, ...progressResponse } } },
    async ({ query }, reply) => {
      const progress = await streamProgress((reportProgress) =>
        writer.deleteFamily(query.family, reportProgress, createClientSignal(reply)),
      )
      return reply.type(ndjsonContentType).send(progress)
    },
  )
}

/**
 * Checks the body of an import request before schema validation. Throws if a value is null or a
 * number too large to be exact, because the validator would coerce it to the wrong string. A body
 * without a `values` array is returned unchanged, for the validator to reject.
 */
function parseImportBody(body: unknown): unknown {
  const { values } = (body ?? {}) as RequestFields
  if (!Array.isArray(values)) return body

  const parseItem = (item: RequestFields, index: number): RequestFields =>
    anObject.test(item)
      ? parseValueFields(item, `nothing was imported, because of value ${index + 1}`)
      : item
  return { values: values.map(parseItem) }
}

/**
 * Runs a bulk operation and returns its progress reports as a stream of JSON lines. Rejects if the
 * operation fails before the first report. A later failure is sent as the last line instead. Once
 * it has begun to write, the operation continues even if the client disconnects.
 */
function streamProgress(
  operation: (reportProgress: ProgressReporter) => Promise<void>,
): Promise<Readable> {
  return new Promise((resolve, reject) => {
    const lines = new PassThrough()
    const reportProgress: ProgressReporter = (progress) => {
      lines.write(`${JSON.stringify(progress)}\n`)
      resolve(lines)
    }
    operation(reportProgress).then(
      () => lines.end(),
      (error: LampfieldError) => {
        lines.end(`${JSON.stringify({ code: error.code, detail: error.message })}\n`)
        reject(error)
      },
    )
  })
}
