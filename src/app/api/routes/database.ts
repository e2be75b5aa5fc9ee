/**
 * HTTP routes for shared values, whose keys have the form `family/key`. There is a JSON API, and
 * plain-text routes with which Asterisk's dialplan function `CURL()` can read and write single
 * values.
 */
import { PassThrough, type Readable } from 'node:stream'
import type { Node } from '../../../engine/node/node.ts'
import { anObject } from '../../../engine/model/arguments.ts'
import { maxTtlDays, maxTtlMs } from '../../../engine/model/crdt/version.ts'
import { invalidArgument, type LampfieldError } from '../../../engine/model/error.ts'
import { maxNameBytes, nameErrorMessage } from '../../../engine/model/name.ts'
import { databaseKeyErrorMessage, databaseValueErrorMessage } from '../../../pbx/states/database.ts'
import { isCallTargetKey } from '../../../pbx/states/user-features.ts'
import { parseValueFields, type RequestFields } from './request-body.ts'
import { BulkWriter, importLimits, isInFamily, type ProgressReporter } from './database-bulk.ts'
import { assertPreconditions, entityTagOf } from './preconditions.ts'
import type { QueryOf } from '../route-table.ts'
import { notFoundError, type Handlers, type RouteDependencies } from './route.ts'
import { createClientSignal, untilReadable } from './waits.ts'

const channel = 'shared_db'

/**
 * Sets a shared value, but throws if the key is for a user's call forwarding number (`CF/...`).
 * Anyone with the HTTP token could otherwise redirect calls to an arbitrary number.
 */
async function putValue(
  node: Node,
  key: string,
  { value, ttlMs, expiresAt }: QueryOf<'putValue'>,
): Promise<void> {
  // The node checks the same, but its messages name the channel, which only developers know.
  const errorMessage =
    databaseKeyErrorMessage(key) ??
    nameErrorMessage(key, maxNameBytes, 'key') ??
    databaseValueErrorMessage(value)
  if (errorMessage !== undefined) throw invalidArgument(errorMessage)

  if (isCallTargetKey(key)) {
    const [family] = key.split('/')
    throw invalidArgument(
      `the family ${family} holds users' call forwarding settings: set them in Asterisk`,
    )
  }
  // A script that renews a value sends both, if it adds `ttlMs` to the object that it has read.
  if (expiresAt === undefined || ttlMs !== undefined) {
    return node.set(channel, key, value, { ttlMs })
  }

  const remainingMs = Math.ceil(expiresAt - Date.now())
  if (remainingMs <= 0) {
    throw invalidArgument('the expiry time has passed: give a later one, or none')
  }
  if (remainingMs > maxTtlMs) {
    throw invalidArgument(
      `a value expires within ${maxTtlDays} days: give an earlier time, or none`,
    )
  }
  await node.set(channel, key, value, { ttlMs: remainingMs })
}

export function databaseHandlers({ node }: RouteDependencies) {
  return {
    async listValues({ query: { family, expiring } }, reply) {
      await untilReadable(node, createClientSignal(reply))
      const values = node.list(channel).filter(({ key }) => isInFamily(key, family))
      return expiring ? values.filter(({ expiresAt }) => expiresAt !== undefined) : values
    },

    getValue({ params: { '*': key } }, reply) {
      const { value, expiresAt } = node.explain(channel, key)
      if (typeof value === 'string') {
        // The body repeats the tag, because some proxies remove the header.
        const version = entityTagOf(node, key)!
        reply.header('etag', `"${version}"`)
        return { key, value, ...(expiresAt !== undefined && { expiresAt }), version }
      }
      throw notFoundError(`there is no key ${key}`)
    },

    putValue: {
      config: { parseFields: parseValueFields },
      handler({ params: { '*': key }, query, headers }) {
        assertPreconditions(node, key, headers)
        return putValue(node, key, query)
      },
    },

    async deleteValue({ params: { '*': key }, headers }) {
      assertPreconditions(node, key, headers)
      if (await node.unset(channel, key)) return
      throw notFoundError(`there is no key ${key}`)
    },

    getValueText: ({ params }) => node.get(channel, params['*']) ?? '',

    putValueText: {
      // On this route a null value deletes the key, just like an empty string.
      config: {
        parseFields: (fields: RequestFields) =>
          parseValueFields(fields['value'] === null ? { ...fields, value: '' } : fields),
      },
      async handler({ params: { '*': key }, query, headers }) {
        assertPreconditions(node, key, headers)
        await (query.value === '' ? node.unset(channel, key) : putValue(node, key, query))
        return 'ok'
      },
    },
  } satisfies Partial<Handlers>
}

/**
 * Returns the handlers that import, replace or delete many shared values at once. These operations
 * can take seconds, so the responses stream progress reports.
 */
export function bulkHandlers({ node, daemon }: RouteDependencies) {
  const writer = new BulkWriter(node, daemon.entriesMax)
  const uploadOptions = {
    bodyLimit: importLimits.requestBytes,
    preValidation: async (request: { body: unknown }) => {
      request.body = parseImportBody(request.body)
    },
  }

  return {
    importValues: {
      ...uploadOptions,
      handler: ({ query, body }, reply) =>
        streamProgress((reportProgress) =>
          writer.importValues(query.family, body.values, reportProgress, createClientSignal(reply)),
        ),
    },

    replaceValues: {
      ...uploadOptions,
      handler: ({ query, body }, reply) =>
        streamProgress((reportProgress) =>
          writer.replaceFamily(
            query.family,
            body.values,
            reportProgress,
            createClientSignal(reply),
          ),
        ),
    },

    deleteValues: ({ query }, reply) =>
      streamProgress((reportProgress) =>
        writer.deleteFamily(query.family, reportProgress, createClientSignal(reply)),
      ),
  } satisfies Partial<Handlers>
}

/**
 * Checks the body of an import request before schema validation. Throws if the body has no `values`
 * array. Also throws if a value is null or a number too large to be exact, because the validator
 * would coerce it to the wrong string.
 */
function parseImportBody(body: unknown): unknown {
  const { values } = (body ?? {}) as RequestFields
  if (!Array.isArray(values)) {
    throw invalidArgument(
      'nothing was imported: send application/json in the form {"values": [{"key": "family/key", "value": "text"}]}',
    )
  }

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
